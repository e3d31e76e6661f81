/**
 * Finds the job that a reference stands for, if that job can still run, for a request about its steps or a signal. That job is the "owner"
 * of the steps.
 *
 * A reference can outlive its record, because senders and child jobs keep it to send signals later. So three indirections are followed:
 *
 * - The reference of a job that was dropped as a duplicate leads to the original job, and that of a taken job to its taker.
 * - A redrive out of a dead-letter queue moves a job, by appending a copy to the source. The job's first reference leads to that copy.
 * - The reference of a job that has been rerun leads to its replacement, except for the job's own workers.
 */
import type { JobOrigin } from "../../../../wire/jobs.ts";
import { noteOrigin, type QueueContext } from "../../core/context.ts";
import { firstOriginOfEntry } from "../../core/endings/ending-job.ts";
import type { Intake } from "../../core/intake/intake.ts";
import type { DeadLetterReader } from "../../dead-letters/reader.ts";
import { firstOriginOf, fromDeadLetter, originOf } from "../../definitions/record-headers.ts";
import { throwIfLost } from "../../jobs/job-survival.ts";
import { type Found, ignoreMissingJob, type Jobs } from "../../jobs/jobs.ts";
import { findDeadCopy } from "../../jobs/moved-copies.ts";
import type { Entry, Position } from "../../state/entries/entry.ts";
import type { StepStreams } from "./step-streams.ts";

export interface StepOwner {
  /** Where the job was first sent, which names the stream of its steps. */
  readonly first: JobOrigin;
  /** Where its record is now. Null if it is a copy that the queue has not read yet. */
  readonly position: Position | null;
  /** The step in which the job has died, if it was dead when it was found. It may have been redriven since. */
  readonly fatalStep?: string | undefined;
}

interface StepOwnersDeps {
  readonly jobs: Jobs;
  readonly intake: Intake;
  readonly letters: DeadLetterReader;
  readonly streams: StepStreams;
}

export class StepOwners {
  constructor(
    private readonly context: QueueContext,
    private readonly deps: StepOwnersDeps,
  ) {}

  /** Returns null if the job has ended. Throws `not_found` if there is no such job, or if it was lost in a restore. */
  async find(origin: JobOrigin): Promise<StepOwner | null> {
    const owner = await this.#resolve(origin);
    if (owner === null) await throwIfLost(this.context, origin);
    return owner;
  }

  async #resolve(origin: JobOrigin): Promise<StepOwner | null> {
    const { jobs, intake } = this.deps;
    const message = jobs.entryInSource(origin);
    if (message?.traits?.take !== undefined) await this.context.decideTake(message);
    const entry = jobs.entryInSource(origin);
    // 1. If the job is waiting (for a time, a signal or children), its entry has all that is needed. Avoid reading its record, which may be
    //    days old and would have to be fetched from the object store.
    if ((entry?.traits?.wait !== undefined || entry?.traits?.call !== undefined) && entry.state !== "dead") return this.ofEntry(entry);
    if (entry === undefined) {
      // The job may be a duplicate that the queue has not read yet. `originalOf` knows it only once it has been dropped.
      await intake.lookAhead();
      await jobs.dropIfDuplicate(origin);
    }
    // 2. Look the job up by its record, and follow a duplicate to its original.
    const found = await jobs.findLatest(origin);
    if (found !== null && found.job.state !== "dead") return this.#ofFound(found);
    if (found === null) {
      // No job is at this reference any longer: it was a duplicate, has ended, or has been moved.
      const { state } = this.context;
      const original = state.originalOf(origin);
      if (original !== null) return this.#resolve(original);
      // The history lists jobs that have a final outcome. A move adds nothing to it, so a job that is not listed may have a copy.
      if (state.history.find(origin) !== null) return null;
    }
    // 3. The job is dead or gone, so a redrive may have moved it. Prefer a copy to the dead letter: a move appends the copy before it
    //    removes the dead letter, so the copy may already be running.
    const copy = await this.#findCopy(origin);
    if (copy === null) return (await this.#unlessFinished(found)) ?? this.#searchAllCopies(origin);
    // A null position means that the queue has not read the copy yet. The job then cannot have run since its death, so the dead letter's
    // failed step still applies.
    return copy.position === null ? { ...copy, fatalStep: found?.job.failedStep } : copy;
  }

  /**
   * Like `find`, but also returns null if the source has no such job, or if the job has been rerun. A late worker of that job must not
   * store its step in the replacement.
   */
  async findIfKnown(origin: JobOrigin): Promise<StepOwner | null> {
    const { reruns } = this.context.state;
    const owner = await this.#resolve(origin).catch(ignoreMissingJob);
    return owner !== null && reruns.find(origin) === undefined ? owner : null;
  }

  ofEntry(entry: Entry): StepOwner | null {
    const first = firstOriginOfEntry(this.context.state, entry);
    return first === null ? null : { first, position: entry };
  }

  entryOf({ position }: StepOwner): Entry | undefined {
    return position === null ? undefined : this.context.state.entries.find(position.streamId, position.offset);
  }

  /** Describes a job that a lookup has found. If its record has been trimmed, only its entry can say where it was first sent. */
  #ofFound(found: Found): StepOwner | null {
    const { context } = this;
    const entry = context.state.entries.find(found.streamId, found.offset);
    if (found.record === null) return entry === undefined ? null : this.ofEntry(entry);
    if (entry !== undefined) noteOrigin(context, entry, found.record);
    const first = firstOriginOf(context.queue, found.job.record) ?? originOf(found.job);
    // A record outside the source is a dead letter. A job that has just died still has its entry, but loses it once the dead letter is
    // stored, which may be before the caller asks for the step.
    const stepOfDeadEntry = found.job.state === "dead" ? found.job.failedStep : undefined;
    const fatalStep = context.state.isSource(found.streamId) ? stepOfDeadEntry : fromDeadLetter(found.record).failedStep;
    return { first, position: found, fatalStep };
  }

  /**
   * Describes a job that was found as a dead letter, which can still be redriven. Returns null if nothing was found, or if a dead-letter
   * queue (a queue that consumes the dead letters) has finished it.
   */
  async #unlessFinished(found: Found | null): Promise<StepOwner | null> {
    const isFinished = found?.job.deadAtMs !== undefined && (await this.deps.jobs.deadLetterStatusOf(originOf(found.job))) === "finished";
    return found === null || isFinished ? null : this.#ofFound(found);
  }

  /**
   * Looks for the copy that a redrive has appended to the source, without reading the backlog. It tries, in order:
   * 1. The entries, and then the dead letters, as the copy may have died too.
   * 2. The entries again, since the queue may have read the copy during the first search.
   * 3. The unread backlog, which is not really searched. If the job still has steps and there is a backlog, the copy is assumed to be
   *    there, and gets a null position.
   */
  async #findCopy(first: JobOrigin): Promise<StepOwner | null> {
    const { state, cluster } = this.context;
    const { intake, streams } = this.deps;
    const hasHadDeadLetters = state.totals.lastBatch !== 0;
    if (!hasHadDeadLetters) return null;
    const found = this.#findIngestedCopy(first) ?? (await this.#findDeadCopy(first));
    if (found !== null || !streams.exists(streams.nameOf(first))) return found;
    const hasBacklog = !intake.hasIngested(await cluster.requireTails(state.config.settings.source));
    return this.#findIngestedCopy(first) ?? (hasBacklog ? { first, position: null } : null);
  }

  /**
   * The last search before a job counts as ended. It may read the backlog, and finds what `#findCopy` misses: the unread copy of a job that
   * has no steps yet, and a copy that was appended or has moved on during the earlier searches.
   */
  async #searchAllCopies(first: JobOrigin): Promise<StepOwner | null> {
    return this.#unlessFinished(await this.deps.jobs.findCopy(first));
  }

  #findIngestedCopy(first: JobOrigin): StepOwner | null {
    const { entries, deferred } = this.context.state;
    const entry = entries.findCopy(first);
    if (entry !== undefined) return this.ofEntry(entry);
    const position = deferred.findCopy(first);
    return position === undefined ? null : { first, position };
  }

  async #findDeadCopy(first: JobOrigin): Promise<StepOwner | null> {
    const origin = await findDeadCopy(this.deps.letters.index, first);
    return origin === null ? null : this.#unlessFinished(await this.deps.jobs.findLatest(origin));
  }
}
