/**
 * Decides when a step may run again, once its backoff is over. Pure.
 *
 * A step can lose a race while it waits: "ship" is in its backoff when the deadline passes, and the handler goes on to "refund". It must
 * not be retried then. But the worker cannot tell `Promise.race` from `Promise.all`, in which the handler still needs the step. It only
 * knows that the step was overtaken (`Operation.overtakenAt`). So such a step goes last. It runs when the handler has nothing else to wait
 * for and still does not return, which shows that it is waiting for this step.
 *
 * A step with a `signal` needs none of this, because its handler says when it has lost.
 */
import type { Operation } from "../operation.ts";

/**
 * - `now`: run it.
 * - `afterInactivity`: run it, unless the handler does something soon.
 * - `held`: do not run it, and do not wake the job for it.
 */
export type RetryTiming = "now" | "afterInactivity" | "held";

export interface RetrySituation {
  readonly openOperations: readonly Operation[];
  /** Whether an earlier delivery got further than the handler has so far. The step may have lost its race there. */
  readonly isReplayBehind: boolean;
}

export function retryTimingOf(step: Operation, { openOperations, isReplayBehind }: RetrySituation): RetryTiming {
  // The next attempt of the enclosing step starts this one anew.
  if (step.hasOutlivedOuter && openOperations.some((other) => other === step.outer)) return "held";
  const { overtakenAt } = step;
  if (overtakenAt === null || step.signal !== null) return isReplayBehind && step.hasFailedBefore ? "afterInactivity" : "now";
  return openOperations.some(({ seen }) => seen >= overtakenAt && seen > step.seen) ? "held" : "afterInactivity";
}
