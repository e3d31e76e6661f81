/**
 * Reads and writes the streams of one queue's steps.
 *
 * Everything that is done to one job's stream takes turns. So a signal cannot come between a worker's read and what the queue notes about
 * that read, and a request that is in flight cannot create a stream again after the end of its job has deleted it.
 */
import { TurnsByName } from "../../../lib/async/turns-by-name.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/limits.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import type { QueueContext } from "../messages/context.ts";
import type { NewStep, StepPage } from "../queue-service.ts";
import { fromStepRecord, type StoredStep, stepStreamName, stepStreamPrefix, toStepRecord } from "./step-format.ts";

/** A page ends once it has this size. */
const PAGE_BYTES = 4 * MIB;

export class StepStreams {
  readonly #turns = new TurnsByName();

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
    if (streamId !== undefined) await this.context.cluster.deleteById(streamId);
  }

  /** Returns false, and stores nothing, unless the stream ends at `tail`. */
  async append(name: string, steps: readonly NewStep[], tail: number): Promise<boolean> {
    await this.create(name);
    try {
      await this.context.cluster.append(name, steps.map(toStepRecord), null, undefined, { matchTail: tail, isSettlement: true });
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
    for await (const page of this.pages(name, from, tail)) {
      for (const text of page.steps.map(format)) {
        steps.push(text);
        sizeBytes += text.length;
      }
      if (sizeBytes >= pageBytes && page.next < tail) return { steps, next: page.next, more: true };
    }
    return { steps, next: tail, more: false };
  }

  /** A job may have a gigabyte of steps, so they are never all in memory. */
  async *pages(name: string, from: number, tail: number): AsyncGenerator<{ readonly steps: StoredStep[]; readonly next: number }> {
    const streamId = this.#idOf(name);
    for (let start = from; streamId !== undefined && start < tail; ) {
      const { records, next } = await this.context.cluster.readRange(streamId, start, tail);
      start = Math.min(next, tail);
      yield { steps: records.filter(({ offset }) => offset < tail).map(fromStepRecord), next: start };
    }
  }

  #idOf(name: string): number | undefined {
    const entry = this.context.view.streamByName(name);
    return entry === null || entry.isDeleted ? undefined : entry.streamId;
  }
}
