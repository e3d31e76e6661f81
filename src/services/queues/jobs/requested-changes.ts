/** Runs the cancels and retries that clients ask for, of one job or of a list, on the queue's coordinator. */
import { isPicoError } from "../../../lib/errors.ts";
import { afterPossibleEffect } from "../../../wire/error-table.ts";
import { formatRef, type JobOrigin, type JobState, refPrefixOf } from "../../../wire/jobs.ts";
import type { Effects } from "../../coordination/tracked-change.ts";
import type { QueueRequests } from "../core/calls.ts";
import type { QueueContext } from "../core/context.ts";
import type { Core } from "../core/delivery/wiring.ts";
import { SLICE_JOBS_MAX } from "../core/lookup-slice.ts";
import { requireOwnRef } from "../definitions/own-ref.ts";
import type { ChangeKind, Job, JobChange, ListedChange, ListedOutcome } from "../definitions/queue-service.ts";
import { wantsOutput } from "../definitions/record-headers.ts";
import type { Entry } from "../state/entries/entry.ts";
import { runChangeList } from "./change-list.ts";
import type { ChangeOptions, Jobs } from "./jobs.ts";
import { retryTagOf } from "./retry-tag.ts";

export interface ChangingQueue extends QueueRequests {
  readonly core: Core;
  readonly jobs: Jobs;
  /** A retry ends the sleeps of a workflow. */
  readonly workflows: { readonly steps: { endSleeps(entry: Entry, onStored: () => void): Promise<void> } };
}

export function changeJob(queue: ChangingQueue, origin: JobOrigin, kind: ChangeKind): Promise<JobChange> {
  return queue.respondToChange<JobChange>(async (effects) => {
    await queue.core.intake.lookAhead();
    const job = await apply(queue, origin, kind, { effects });
    const change = effects.complete({ ...describeChange(job, kind), ...(job === null && describeTaker(queue.context, origin)) });
    if (hasOutput(job)) await queue.context.publishEndEvents();
    return change;
  });
}

export function changeJobs(queue: ChangingQueue, changes: readonly ListedChange[]): Promise<ListedOutcome[]> {
  const { context } = queue;
  const prefix = refPrefixOf(context.queue);
  return queue.respondToChange<ListedOutcome[]>(async (effects) => {
    await queue.core.intake.lookAhead();
    let hasAnyOutput = false;
    const outcomes = await runChangeList(changes, {
      clock: context.clock,
      sliceSize: SLICE_JOBS_MAX,
      async apply(change, turn, holder) {
        const ofJob = new JobEffects(effects);
        try {
          const origin = requireOwnRef(change.ref, prefix);
          const job = await apply(queue, origin, change, { effects: ofJob, turn, holder });
          hasAnyOutput ||= hasOutput(job);
          const wasCancelled = job === null && change.action === "cancel" && context.state.history.find(origin)?.outcome === "cancelled";
          return {
            ...describeChange(job, change),
            ...(wasCancelled && { wasCancelled }),
            ...(job === null && describeTaker(context, origin)),
          };
        } catch (error) {
          throw ofJob.hasAny && isPicoError(error) ? afterPossibleEffect(error) : error;
        }
      },
    });
    effects.complete(outcomes);
    if (hasAnyOutput) await context.publishEndEvents();
    return outcomes;
  });
}

/** Passes the effects of one job's change on to its request, and remembers whether there were any. */
class JobEffects implements Effects {
  hasAny = false;

  constructor(private readonly ofRequest: Effects) {}

  noteStateChange(): void {
    this.hasAny = true;
    this.ofRequest.noteStateChange();
  }

  noteExternalChange(): void {
    this.hasAny = true;
    this.ofRequest.noteExternalChange();
  }
}

/** Returns the job as it was before, or null if it had ended. */
function apply({ jobs, workflows }: ChangingQueue, origin: JobOrigin, kind: ChangeKind, options: ChangeOptions): Promise<Job | null> {
  const { action, state, tag: retryTag } = kind;
  if (state !== undefined) return jobs.cancelInState(origin, state, options, retryTag);
  // `endSleeps` calls this when it writes to the job's steps. After that, a failure must be reported as `unknown_outcome`, because a
  // repeat of the request could end the job's next sleep too.
  const onStored = (): void => {
    // A request with a retry tag is safe to repeat, because the tag does not match the next sleep.
    if (retryTag === undefined) options.effects.noteExternalChange();
  };
  return jobs.change(origin, { ...options, action, retryTag, endSleeps: (entry) => workflows.steps.endSleeps(entry, onStored) });
}

function describeChange(job: Job | null, { action, state, tag }: ChangeKind): JobChange {
  if (job === null) return { changed: false, previousState: "done" };
  if (tag !== undefined) return { changed: retryTagOf(job) === tag, previousState: job.state };
  if (state !== undefined) return { changed: job.state === state, previousState: job.state };
  return describeUnconditional(action, job.state);
}

/** Names the job that has taken this one as a message, if any. */
export function describeTaker({ state, queue }: QueueContext, origin: JobOrigin): Pick<JobChange, "takenBy"> {
  const taker = state.takerOf(origin);
  return taker === null ? {} : { takenBy: formatRef(refPrefixOf(queue), taker) };
}

/** Describes a change without a condition, of a job that was in this state. */
export function describeUnconditional(action: ChangeKind["action"], previousState: JobState): JobChange {
  const changed = action === "cancel" ? previousState !== "done" : previousState === "delayed" || previousState === "dead";
  return { changed, previousState };
}

/** The readers of such a job must be told if it has ended. */
function hasOutput(job: Job | null): boolean {
  return job !== null && wantsOutput(job.record);
}
