/**
 * Cancels the children of a dead job once another job has taken its id. Say an order has died while its shipment was waiting, and the
 * customer has ordered again. The old shipment would block the key of the new one, or have its id and run in its place.
 *
 * So for its children, such a job has ended, although its dead letter stays. Nothing is stored for that, because it follows from the
 * takeover (`state/deduplication/dead-ids.ts`). A cancel begins at the takeover. If a crash cuts it off, it begins again when the queue
 * finds the job's open calls, or when a child asks for the job's fate.
 */
import { ignorePicoError, PicoError } from "../../../../lib/errors.ts";
import type { JobOrigin } from "../../../../wire/jobs.ts";
import type { QueueContext } from "../../core/context.ts";
import type { DeadLetters } from "../../dead-letters/wiring.ts";
import type { Job } from "../../definitions/queue-service.ts";
import { firstOriginOf, fromDeadLetter, originOf } from "../../definitions/record-headers.ts";
import type { Jobs } from "../../jobs/jobs.ts";
import type { StoppingFate } from "../children/fate.ts";
import type { Parents } from "../children/parents.ts";
import type { StepStreams } from "../steps/step-streams.ts";
import { findCurrentRecord } from "./current-record.ts";

/** A cancel that is forgotten is repeated if a child asks, which does no harm. */
const REMEMBERED_CANCELS_MAX = 1000;

interface SupersededParentsDeps {
  readonly jobs: Jobs;
  readonly deadLetters: DeadLetters;
  readonly streams: StepStreams;
  readonly parents: Parents;
}

export class SupersededParents {
  /** The digests of the ids that have been taken over, and whose dead letters are still to be found. */
  readonly #digests = new Set<string>();
  /** The first origins of the jobs that may have children to cancel, by the streams of their steps. */
  readonly #candidates = new Map<string, JobOrigin>();
  /** For the jobs whose children have been cancelled, the time of the death, by the streams of their steps. A job can die again. */
  readonly #cancelled = new Map<string, number | undefined>();
  #isRunning = false;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: SupersededParentsDeps,
  ) {}

  get hasWork(): boolean {
    return this.#isRunning || this.#digests.size > 0 || this.#candidates.size > 0;
  }

  /** Returns the fate of a dead job that was first sent at `first`, or null unless another job has taken its id. */
  fateOf(first: JobOrigin, dead: Job): StoppingFate | null {
    const atMs = this.#endTimeOf(dead);
    if (atMs === null) return null;
    if (this.#hasCancelled(this.deps.streams.nameOf(first), dead)) return { state: "removed", atMs };
    this.check(first);
    return { state: "ending", atMs };
  }

  /** Cancels the job's children in the background, if it is dead and another job has taken its id. */
  check(first: JobOrigin): void {
    if (this.context.state.deadIds.size === 0) return;
    this.#candidates.set(this.deps.streams.nameOf(first), first);
    this.keepUp();
  }

  react(): void {
    const { deadIds, config } = this.context.state;
    if (!deadIds.hasNewTakeovers) return;
    const digests = deadIds.takeNewTakeovers();
    if (!config.hasCalls) return;
    for (const digest of digests) this.#digests.add(digest);
    this.keepUp();
  }

  /** Also tries again what has failed. */
  keepUp(): void {
    if (this.hasWork && !this.#isRunning) this.context.inBackground(this.#run());
  }

  async #run(): Promise<void> {
    const failed = new Map<string, JobOrigin>();
    this.#isRunning = true;
    try {
      while ((this.#digests.size > 0 || this.#candidates.size > 0) && !this.context.ended.aborted) {
        await this.#findCandidates();
        for (const [stream, first] of this.#candidates) {
          this.#candidates.delete(stream);
          if (failed.has(stream)) continue;
          // One queue of children that is unavailable must not hold up the other cancels.
          await this.#cancelChildren(stream, first).catch((error: unknown) => {
            ignorePicoError(error);
            failed.set(stream, first);
          });
        }
      }
    } finally {
      for (const [stream, first] of failed) this.#candidates.set(stream, first);
      this.#isRunning = false;
    }
  }

  async #findCandidates(): Promise<void> {
    const { queue, records } = this.context;
    const { deadLetters, streams } = this.deps;
    const digests = [...this.#digests];
    if (digests.length === 0) return;
    // An id can be taken over before the dead letter is stored.
    await deadLetters.appender.catchUp();
    for (const position of await deadLetters.reader.index.findByIds(digests)) {
      const letter = (await records.loadForEntries([position])).get(position) ?? "missing";
      if (letter instanceof PicoError) throw letter;
      if (letter === "missing") continue;
      const job = fromDeadLetter(letter);
      const first = firstOriginOf(queue, job.record) ?? originOf(job);
      if (streams.exists(streams.nameOf(first))) this.#candidates.set(streams.nameOf(first), first);
    }
    for (const digest of digests) this.#digests.delete(digest);
  }

  async #cancelChildren(stream: string, first: JobOrigin): Promise<void> {
    const { jobs, streams, parents } = this.deps;
    const found = await findCurrentRecord(jobs, first);
    const endedAtMs = found?.job.state === "dead" ? this.#endTimeOf(found.job) : null;
    if (found === null || endedAtMs === null || this.#hasCancelled(stream, found.job)) return;
    // Make the takeover durable first, so that a crash cannot undo it once the children are gone.
    await this.context.store();
    if (streams.exists(stream)) await parents.cancelCalls(stream, endedAtMs);
    this.#cancelled.set(stream, found.job.deadAtMs);
    const [oldest] = this.#cancelled.keys();
    if (oldest !== undefined && this.#cancelled.size > REMEMBERED_CANCELS_MAX) this.#cancelled.delete(oldest);
  }

  #hasCancelled(stream: string, { deadAtMs }: Job): boolean {
    return this.#cancelled.has(stream) && this.#cancelled.get(stream) === deadAtMs;
  }

  /**
   * Returns null unless another job has taken the id. The end counts from just before the death, so that a child which has been redriven
   * since then is spared, and every child of the other job is later.
   */
  #endTimeOf(dead: Job): number | null {
    const { idConflicts } = this.deps.deadLetters;
    const id = idConflicts.isEnforced ? idConflicts.idOf(dead) : null;
    const takenOverAtMs = id === null ? null : this.context.state.deadIds.takeoverTimeOf(id.digest, id.sentAtMs);
    return takenOverAtMs === null ? null : Math.min(dead.deadAtMs ?? takenOverAtMs, takenOverAtMs) - 1;
  }
}
