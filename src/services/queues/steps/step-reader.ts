/** Reads the streams that hold the steps of jobs, and caches their outlines. It works on any node, and also after their queue is gone. */
import { KIB, MIB } from "../../../lib/units.ts";
import type { QueueContext } from "../messages/context.ts";
import type { StepPage } from "../queue-service.ts";
import { fromStepRecord, type StoredStep } from "./step-format.ts";
import { Outline, Outlines } from "./step-summaries.ts";

/** A page ends once it has this size. */
const PAGE_BYTES = 4 * MIB;
/** The size of one read. It is small because many jobs may wake together, and each holds what it reads as bytes and as text. */
const READ_BYTES = 256 * KIB;

interface ReadSteps {
  /** By offset. */
  readonly steps: ReadonlyMap<number, StoredStep>;
  readonly next: number;
}

export class StepReader {
  protected readonly outlines = new Outlines();

  constructor(private readonly deps: Pick<QueueContext, "view" | "cluster">) {}

  async tailOf(name: string): Promise<number> {
    const streamId = this.idOf(name);
    const tail = streamId === undefined ? 0 : ((await this.deps.cluster.tails([streamId])).get(streamId) ?? 0);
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
      this.note(name, this.knownOutline(name), next, read);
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
   * `held` is an earlier result, which saves those reads if the cache has lost it.
   */
  async outlineOf(name: string, held: Outline | null = null): Promise<Outline> {
    const tail = await this.tailOf(name);
    const cached = this.knownOutline(name);
    const known = held !== null && held.next > cached.next ? held : cached;
    // An outline that goes beyond the tail describes records that a restore has lost, so it is built again.
    const outline = known.next <= tail ? known : new Outline();
    while (outline.next < tail) {
      const from = outline.next;
      this.note(name, outline, from, await this.#read(name, from, tail, READ_BYTES));
    }
    return outline;
  }

  async #read(name: string, from: number, to: number, bytesMax: number): Promise<ReadSteps> {
    const streamId = this.idOf(name);
    if (streamId === undefined) return { steps: new Map(), next: to };
    const { records, next } = await this.deps.cluster.readRange(streamId, from, to, bytesMax);
    const wanted = records.filter(({ offset }) => offset < to);
    return { steps: new Map(wanted.map((record) => [record.offset, fromStepRecord(record)])), next: Math.min(next, to) };
  }

  protected knownOutline(name: string): Outline {
    const streamId = this.idOf(name);
    return streamId === undefined ? new Outline() : this.outlines.of(streamId);
  }

  protected note(name: string, outline: Outline, from: number, { steps, next }: ReadSteps): void {
    const streamId = this.idOf(name);
    outline.extend(from, next, steps);
    if (streamId !== undefined) this.outlines.keep(streamId, outline);
  }

  protected idOf(name: string): number | undefined {
    const entry = this.deps.view.streamByName(name);
    return entry === null || entry.isDeleted ? undefined : entry.streamId;
  }
}
