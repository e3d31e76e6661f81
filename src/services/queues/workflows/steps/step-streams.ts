/**
 * Reads and writes the streams that hold the steps of one queue's jobs. Each job has one, which is named after `first`: where the job was
 * first sent, before any redrive moved it. `results/storage/job-streams.ts` decides where the records are really kept.
 *
 * The operations on one job's stream run one at a time, under a lock (`withLock`). This prevents two races:
 *
 * - A signal arrives after a worker's request has read the open waits, but before that request notes them on the job's entry.
 *   The entry would then show a wait that has ended.
 * - A request that is in flight creates the stream again after the end of its job has deleted it.
 */

import { assert } from "../../../../lib/assert.ts";
import { TurnsByName } from "../../../../lib/async/turns-by-name.ts";
import type { JobOrigin } from "../../../../wire/jobs.ts";
import type { NewStep } from "../../definitions/queue-service.ts";
import { stepStreamName } from "../../definitions/step-stream-names.ts";
import type { JobStreamsContext } from "../../results/storage/job-streams.ts";
import { toStepRecord } from "./step-format.ts";
import { StepReader } from "./step-reader.ts";
import { type SharedStepSummaries, StepSummaries, type StepSummary } from "./step-summaries.ts";

export class StepStreams extends StepReader {
  /** One lock for each stream name. */
  readonly #locks = new TurnsByName();
  #beginLock: (name: string) => Promise<void> | null = () => null;

  constructor(
    private readonly context: JobStreamsContext,
    sharedSummaries: SharedStepSummaries,
  ) {
    super(context.jobStreams, new StepSummaries(sharedSummaries));
    context.ended.addEventListener("abort", () => this.summaries.release(), { once: true });
    // The queue notes which jobs end, so that their steps are deleted, only while there are steps.
    context.state.stepCleanups.isTracking = this.areInUse;
  }

  /** Whether any job has steps, or may be about to. */
  get areInUse(): boolean {
    return !this.#locks.isIdle || this.context.jobStreams.hasAnySteps;
  }

  /** The streams that requests are working on. They may not exist yet. */
  get busyNames(): string[] {
    return this.#locks.busyNames;
  }

  nameOf(first: JobOrigin): string {
    return stepStreamName(this.context.queueId, first);
  }

  list(after: string | null, limit: number): string[] {
    return this.context.jobStreams.listSteps(after, limit);
  }

  /** Yields the names of all streams. The caller may wait between two pages. */
  *pages(pageSize: number): Generator<readonly string[]> {
    for (let names = this.list(null, pageSize); names.length > 0; names = this.list(names.at(-1) ?? null, pageSize)) yield names;
  }

  exists(name: string): boolean {
    return this.context.jobStreams.exists(name);
  }

  /** Whether a request holds or awaits this stream's lock. */
  isBusy(name: string): boolean {
    return this.#locks.isBusy(name);
  }

  /** Resolves when the requests that hold or await this stream's lock now are over. */
  catchUp(name: string): Promise<void> {
    return this.#locks.catchUp(name);
  }

  /** Whether the stream exists, or a request in flight may be about to create it. */
  mayExistSoon(name: string): boolean {
    return this.exists(name) || this.isBusy(name);
  }

  withLock<Result>(name: string, work: () => Promise<Result>): Promise<Result> {
    // The work may create steps. From now on the queue must note which jobs end, so that their steps are deleted (`step-cleaner.ts`).
    this.context.state.stepCleanups.isTracking = true;
    return this.#locks.run(name, () => this.#beginLock(name)?.then(work) ?? work());
  }

  /** Sets what runs first whenever a lock is taken. It finishes an earlier change of those steps, and returns null if there is none. */
  beginLocksWith(begin: (name: string) => Promise<void> | null): void {
    this.#beginLock = begin;
  }

  /** Makes sure that a job without steps can store its first one, and throws if it could not, as on a full disk. */
  async prepare(name: string): Promise<void> {
    if (!this.exists(name)) await this.context.jobStreams.prepare(name, []);
  }

  async delete(name: string): Promise<void> {
    await this.context.jobStreams.delete(name).finally(() => this.summaries.forget(name));
  }

  /**
   * Appends the records if the stream ends at `tail`, and returns whether it did. It also adds them to `summary`, or to the cached summary
   * if none is given.
   */
  async append(name: string, steps: readonly NewStep[], tail: number, summary?: StepSummary): Promise<boolean> {
    const { jobStreams, nowMs } = this.context;
    assert(this.isBusy(name), "steps are appended under their job's lock");
    const atMs = Math.floor(nowMs());
    const stored = steps.map((step) => ({ ...step, atMs }));
    const { status } = await jobStreams.append(name, stored.map(toStepRecord), { matchTail: tail });
    if (status !== "stored") return false;
    const byOffset = new Map(stored.map((step, at) => [tail + at, step]));
    this.note(name, summary ?? this.knownSummary(name), tail, { steps: byOffset, next: tail + steps.length });
    return true;
  }
}
