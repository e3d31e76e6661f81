/**
 * Reads and writes the hidden streams that hold the steps of one queue's jobs.
 *
 * The operations on one job's stream run one at a time, each in its *turn* (`inTurn`). This prevents two races:
 *
 * - A signal arrives after a worker's request has read the open waits, but before it notes them on the entry, which is then out of date.
 * - A request that is in flight creates the stream again after the end of its job has deleted it.
 */
import { TurnsByName } from "../../../lib/async/turns-by-name.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { KIB, MIB } from "../../../lib/units.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import type { QueueContext } from "../messages/context.ts";
import type { NewStep, StepPage } from "../queue-service.ts";
import { Outline, Outlines } from "./outlines.ts";
import { fromStepRecord, type StoredStep, stepStreamName, stepStreamPrefix, toStepRecord } from "./step-format.ts";

/** A page ends once it has this size. */
const PAGE_BYTES = 4 * MIB;
/** The size of one read. It is small because many jobs may wake together, and each holds what it reads as bytes and as text. */
const READ_BYTES = 256 * KIB;

interface ReadSteps {
  /** By offset. */
  readonly steps: ReadonlyMap<number, StoredStep>;
  readonly next: number;
}

export class StepStreams {
  readonly #turns = new TurnsByName();
  readonly #outlines = new Outlines();

  constructor(private readonly context: QueueContext) {
    context.state.stepEnds.isTracking = this.areInUse;
  }

  /** Whether any job has steps, or may be about to. */
  get areInUse(): boolean {
    return !this.#turns.isIdle || this.list(null, 1).length > 0;
  }

  /** The streams that requests are working on. They may not exist yet. */
  get busyNames(): string[] {
    return this.#turns.busyNames;
  }

  nameOf(first: JobOrigin): string {
    return stepStreamName(this.context.queueId, first);
  }

  list(after: string | null, limit: number): string[] {
    const { view, queueId } = this.context;
    return view.listStreams(stepStreamPrefix(queueId), after, limit).map(({ name }) => name);
  }

  exists(name: string): boolean {
    return this.#idOf(name) !== undefined;
  }

  mayExistSoon(name: string): boolean {
    return this.exists(name) || this.#turns.isBusy(name);
  }

  inTurn<Result>(name: string, work: () => Promise<Result>): Promise<Result> {
    this.context.state.stepEnds.isTracking = true;
    return this.#turns.run(name, work);
  }

  async create(name: string): Promise<void> {
    await this.context.cluster.ensure(name, "application/json", null, { isSettlement: true });
  }

  async delete(name: string): Promise<void> {
    const streamId = this.#idOf(name);
    if (streamId === undefined) return;
    this.#outlines.forget(streamId);
    await this.context.cluster.deleteById(streamId);
  }

  /** Returns false, and stores nothing, unless the stream ends at `tail`. */
  async append(name: string, steps: readonly NewStep[], tail: number): Promise<boolean> {
    await this.create(name);
    try {
      const terms = { matchTail: tail, isSettlement: true };
      const { timestampMs: atMs } = await this.context.cluster.append(name, steps.map(toStepRecord), null, undefined, terms);
      const stored = new Map(steps.map((step, at) => [tail + at, { ...step, atMs }]));
      this.#note(name, this.#knownOutline(name), tail, { steps: stored, next: tail + steps.length });
      return true;
    } catch (error) {
      if (isPicoError(error, "match_failed")) return false;
      throw error;
    }
  }

  async tailOf(name: string): Promise<number> {
    const streamId = this.#idOf(name);
    const tail = streamId === undefined ? 0 : ((await this.context.cluster.tails([streamId])).get(streamId) ?? 0);
    if (typeof tail !== "number") throw tail;
    return tail;
  }

  /** If `from` is beyond the tail, as it may be after a restore, the page is empty and its `next` is the tail. */
  async readPage(name: string, from: number, format: (step: StoredStep) => string, pageBytes: number = PAGE_BYTES): Promise<StepPage> {
    const tail = await this.tailOf(name);
    const steps: string[] = [];
    let sizeBytes = 0;
    for (let next = from; next < tail; ) {
      if (sizeBytes >= pageBytes) return { steps, next, more: true };
      const read = await this.#read(name, next, tail, Math.min(READ_BYTES, pageBytes - sizeBytes));
      this.#note(name, this.#knownOutline(name), next, read);
      for (const text of read.steps.values().map(format)) {
        steps.push(text);
        sizeBytes += text.length;
      }
      next = read.next;
    }
    return { steps, next: tail, more: false };
  }

  async readOne(name: string, offset: number): Promise<StoredStep | undefined> {
    return (await this.#read(name, offset, offset + 1, READ_BYTES)).steps.get(offset);
  }

  /**
   * Returns the job's current outline. It reads the records that the cache lacks in small parts, since a job may have a gigabyte of steps.
   */
  async outlineOf(name: string): Promise<Outline> {
    const tail = await this.tailOf(name);
    const known = this.#knownOutline(name);
    // An outline that goes beyond the tail describes records that a restore has lost, so it is built again.
    const outline = known.next <= tail ? known : new Outline();
    while (outline.next < tail) {
      const from = outline.next;
      this.#note(name, outline, from, await this.#read(name, from, tail, READ_BYTES));
    }
    return outline;
  }

  async #read(name: string, from: number, to: number, bytesMax: number): Promise<ReadSteps> {
    const streamId = this.#idOf(name);
    if (streamId === undefined) return { steps: new Map(), next: to };
    const { records, next } = await this.context.cluster.readRange(streamId, from, to, bytesMax);
    const wanted = records.filter(({ offset }) => offset < to);
    return { steps: new Map(wanted.map((record) => [record.offset, fromStepRecord(record)])), next: Math.min(next, to) };
  }

  #knownOutline(name: string): Outline {
    const streamId = this.#idOf(name);
    return streamId === undefined ? new Outline() : this.#outlines.of(streamId);
  }

  #note(name: string, outline: Outline, from: number, { steps, next }: ReadSteps): void {
    const streamId = this.#idOf(name);
    outline.extend(from, next, steps);
    if (streamId !== undefined) this.#outlines.keep(streamId, outline);
  }

  #idOf(name: string): number | undefined {
    const entry = this.context.view.streamByName(name);
    return entry === null || entry.isDeleted ? undefined : entry.streamId;
  }
}
