/**
 * Cancels or redrives a list of jobs, with many in each request, and keeps track of what has become of each.
 *
 * A request that is repeated after a lost response finds nothing left to change. So a job is `unknown` from such an attempt on, until a
 * later response or a lookup decides it.
 */
import { isStreamError } from "../../../client/core/errors/stream-error.ts";
import type { ChangeOutcome } from "../../../client/queue/core/change-list.ts";
import type { PicoQueue } from "../../../client/queue/queue.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { JOB_CHANGES_MAX, type JobState, type ListedState } from "../../../wire/jobs.ts";

const CONCURRENT_LOOKUPS_MAX = 32;

/** `diedAgain` is a dead letter that someone else has redriven meanwhile. `failed` has certainly not been changed. */
export type Fate = "changed" | "unchanged" | "diedAgain" | "unknown" | "failed";

export interface ListedJob {
  readonly ref: string;
  /** With it, a redrive leaves the job alone if someone else has redriven it, instead of ending its sleeps. */
  readonly retryTag: string | undefined;
  /** The dead letters of one key are redriven in their order. */
  readonly keyHash: number | null;
  /** The reference of the job's parent, if it is a child. */
  readonly parent: string | undefined;
}

interface ListChangerDeps {
  readonly queue: PicoQueue;
  /** By reference. A job is absent until a request has reached it. */
  readonly fates: Map<string, Fate>;
  readonly onChanged: (refs: readonly string[]) => Promise<void>;
  /** No request starts after this has aborted. */
  readonly stopping: AbortSignal;
  /** Gives up the requests in flight. */
  readonly abandoning: AbortSignal;
}

export class ListChanger {
  constructor(
    private readonly deps: ListChangerDeps,
    private readonly change: "cancelled" | "redriven",
    /** The state that a job must be in to be cancelled, or null for any. */
    private readonly state: ListedState | null,
  ) {}

  /** Each request either deals with at least one job or fails, so this ends. */
  async run(jobs: readonly ListedJob[]): Promise<void> {
    let remaining: readonly ListedJob[] = [];
    for (let at = 0; at < jobs.length || remaining.length > 0; ) {
      this.deps.stopping.throwIfAborted();
      const added = jobs.slice(at, at + JOB_CHANGES_MAX - remaining.length);
      at += added.length;
      remaining = await this.#changeSome([...remaining, ...added]);
    }
  }

  /** Returns the jobs that must be sent again. */
  async #changeSome(jobs: readonly ListedJob[]): Promise<ListedJob[]> {
    const { fates, onChanged } = this.deps;
    const outcomes = await this.#send(jobs);
    const remaining: ListedJob[] = [];
    const changed: string[] = [];
    const doubtful: { ref: string; previousState: JobState | undefined }[] = [];
    for (const [at, job] of jobs.entries()) {
      const { ref } = job;
      const { status = "alone", previousState, wasCancelled, mayHaveChanged = true, error }: Partial<ChangeOutcome> = outcomes[at] ?? {};
      const isUnknown = fates.get(ref) === "unknown";
      // The cancel of an earlier job may have ended this one, which is then its descendant.
      if (status === "changed" || (wasCancelled === true && job.parent !== undefined)) {
        fates.set(ref, "changed");
        changed.push(ref);
      } else if (status === "alone") {
        if (mayHaveChanged) fates.set(ref, "unknown");
        else if (error !== undefined && !isUnknown) fates.set(ref, "failed");
        remaining.push(job);
      } else if (isUnknown) doubtful.push({ ref, previousState });
      else fates.set(ref, this.change === "redriven" && previousState === "dead" ? "diedAgain" : "unchanged");
    }
    await onChanged(changed);

    await mapConcurrently(doubtful, CONCURRENT_LOOKUPS_MAX, async ({ ref, previousState }) => {
      const fate = await this.#findFate(ref, previousState);
      fates.set(ref, fate);
      if (fate === "changed") await onChanged([ref]);
    });
    return remaining;
  }

  async #send(jobs: readonly ListedJob[]): Promise<readonly ChangeOutcome[]> {
    const { queue, fates, abandoning: signal } = this.deps;
    const onUnknownOutcome = (): void => {
      for (const { ref } of jobs) fates.set(ref, "unknown");
    };
    const route = this.change === "cancelled" ? "/cancels" : "/retries";
    try {
      return await queue.changeJobs({ route, requests: jobs.map((job) => this.#requestOf(job)), onUnknownOutcome }, { signal });
    } catch (error) {
      if (!isStreamError(error) || error.isOutcomeUnknown) onUnknownOutcome();
      for (const { ref } of jobs) if (!fates.has(ref)) fates.set(ref, "failed");
      throw error;
    }
  }

  #requestOf({ ref, retryTag, keyHash }: ListedJob): object {
    return this.change === "cancelled" ? { ref, state: this.state ?? undefined } : { ref, tag: retryTag, key: keyHash?.toString(36) };
  }

  /** Decides about a job that a request has left unchanged, after an earlier one may have changed it. */
  async #findFate(ref: string, previousState: JobState | undefined): Promise<Fate> {
    const { queue, abandoning: signal } = this.deps;
    const isCancel = this.change === "cancelled";
    // Only a redrive takes a dead letter's tag away without ending its job.
    if (previousState !== undefined && previousState !== "done") return isCancel ? "unchanged" : "changed";
    const { outcome } = await queue.job(ref).describe({ latest: isCancel, signal });
    if (outcome === undefined) return "unknown";
    return outcome === (isCancel ? "cancelled" : "succeeded") ? "changed" : "unchanged";
  }
}
