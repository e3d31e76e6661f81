/**
 * Reads the steps of a job, in pages for a worker or as a summary. Each job's steps are a stream of the records in `step-format.ts`, and
 * `name` is always the name of that stream. A summary says which of the job's waits and calls of children have started and ended
 * (`step-summaries.ts`). Summaries are cached, and reading a page also extends the job's summary.
 */
import { KIB, MIB } from "../../../../lib/units.ts";
import { nameOfInvalidSignal } from "../../../../wire/invalid-signal.ts";
import type { JobRecord, JobStreamSource } from "../../core/job-stream-types.ts";
import type { StepPage } from "../../definitions/queue-service.ts";
import { formatStep, fromStepRecord, isFormatted, type StoredStep } from "./step-format.ts";
import { StepSummaries, StepSummary } from "./step-summaries.ts";

/** A page ends once it has this size. */
const PAGE_BYTES = 4 * MIB;
/** The size of one read. It is small because many jobs may wake together, and each holds what it reads as bytes and as text. */
const READ_BYTES = 256 * KIB;

interface ReadSteps {
  /** By offset. */
  readonly steps: ReadonlyMap<number, StoredStep>;
  /** The offset at which the next read begins. */
  readonly next: number;
}

export class StepReader {
  constructor(
    private readonly source: JobStreamSource,
    protected readonly summaries: StepSummaries = new StepSummaries(),
  ) {}

  async tailOf(name: string): Promise<number> {
    return (await this.source.open(name))?.tail ?? 0;
  }

  /**
   * Reads a page of steps. If `from` is beyond the tail, as it may be after a restore, the page is empty and its `next` is the tail.
   *
   * A sender can replace an invalid signal (`signal-replacement.ts`). The replaced signal is returned under another name, so that the
   * worker uses the replacement.
   */
  async readPage(name: string, from: number, format: (step: StoredStep) => string, pageBytes: number = PAGE_BYTES): Promise<StepPage> {
    const tail = await this.tailOf(name);
    const steps: string[] = [];
    let sizeBytes = 0;
    for (let next = from; next < tail; ) {
      if (sizeBytes >= pageBytes) return { steps, next, more: true };
      const page = await this.source.read(name, next, tail, Math.min(READ_BYTES, pageBytes - sizeBytes));
      const summary = this.knownSummary(name);
      // Every delivery reads all steps again, so a record is parsed only if the summary lacks it, or its text must change.
      const needsParsing = ({ offset, text }: JobRecord): boolean => offset >= summary.next || format !== formatStep || !isFormatted(text);
      const read = parseSteps(page.records.filter(needsParsing), page.next);
      this.note(name, summary, next, read);
      const isReplaced = await this.#findReplaced(name, read, tail);
      for (const { offset, text: stored } of page.records) {
        const step = read.steps.get(offset);
        const renamed = step !== undefined && isReplaced(offset) ? { ...step, name: nameOfInvalidSignal(step.name, offset) } : step;
        const text = renamed === undefined ? stored : format(renamed);
        steps.push(text);
        sizeBytes += text.length;
      }
      next = read.next;
    }
    return { steps, next: tail, more: false };
  }

  /**
   * Returns a test of whether the signal at an offset has been replaced. A replacement comes after its signal. So a read that reaches the
   * tail has all replacements itself, and any other read needs the summary.
   */
  async #findReplaced(name: string, { steps, next }: ReadSteps, tail: number): Promise<(offset: number) => boolean> {
    const signals = [...steps.values()].filter(({ type }) => type === "signal");
    if (signals.length === 0) return () => false;
    if (next < tail) {
      const { waits } = await this.summaryOf(name);
      return (offset) => waits.isReplaced(offset);
    }
    const replaced = new Set(signals.map(({ replaces }) => replaces));
    return (offset) => replaced.has(offset);
  }

  /** Yields all records as they are stored, with their offsets. It holds only a few at a time. */
  async *readAll(name: string): AsyncGenerator<[offset: number, step: StoredStep]> {
    const tail = await this.tailOf(name);
    for (let from = 0; from < tail; ) {
      const { steps, next } = await this.#read(name, from, tail, READ_BYTES);
      yield* steps;
      from = next;
    }
  }

  async readOne(name: string, offset: number): Promise<StoredStep | undefined> {
    return (await this.#read(name, offset, offset + 1, READ_BYTES)).steps.get(offset);
  }

  /**
   * Returns the job's current summary. It reads the records that the cache lacks in small parts, since a job may have a gigabyte of steps.
   * `earlier` is a summary that this method has returned before. It saves those reads if the cache has evicted it since.
   */
  async summaryOf(name: string, earlier: StepSummary | null = null): Promise<StepSummary> {
    const tail = await this.tailOf(name);
    const cached = this.knownSummary(name);
    // Start from whichever of the two summaries covers more records.
    const known = earlier !== null && earlier.next > cached.next ? earlier : cached;
    // A summary that goes beyond the tail describes records that a restore has lost, so it is built again.
    const summary = known.next <= tail ? known : new StepSummary();
    while (summary.next < tail) {
      // `note` advances `summary.next`.
      const from = summary.next;
      this.note(name, summary, from, await this.#read(name, from, tail, READ_BYTES));
    }
    return summary;
  }

  async #read(name: string, from: number, to: number, bytesMax: number): Promise<ReadSteps> {
    const { records, next } = await this.source.read(name, from, to, bytesMax);
    return parseSteps(records, next);
  }

  /** Returns the cached summary without reading anything, so it may lack the newest records. */
  protected knownSummary(name: string): StepSummary {
    return this.source.exists(name) ? this.summaries.of(name) : new StepSummary();
  }

  /** Extends `summary` with records that were just read or appended at the offset `from`, and caches it. */
  protected note(name: string, summary: StepSummary, from: number, { steps, next }: ReadSteps): void {
    summary.extend(from, next, steps);
    if (this.source.exists(name)) this.summaries.keep(name, summary);
  }
}

function parseSteps(records: readonly JobRecord[], next: number): ReadSteps {
  return { steps: new Map(records.map((record) => [record.offset, fromStepRecord(record)])), next };
}
