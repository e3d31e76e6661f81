/**
 * Decides when a step may run again, once its backoff is over. Pure.
 *
 * A step can lose a race while it waits: "ship" is in its backoff when the deadline passes, and the handler goes on to "refund". It must
 * not be retried then. But the worker cannot tell `Promise.race` from `Promise.all`, in which the handler still needs the step. It only
 * knows that the step was overtaken (`Operation.overtakenAt`). So such a step goes last. It runs when the handler has nothing else to wait
 * for and still does not return, which suggests that it is waiting for this step. The handler may also be doing slow work outside steps, so
 * that takes much longer once a sibling has failed, or the handler has stored what may be a refund. That long wait is needed only once:
 * later retries come on time, until the step is overtaken again (`Operation.neededAt`).
 *
 * A step with a `signal` needs none of this, because its handler says when it has lost.
 */
import type { Operation } from "../core/operation.ts";
import type { StepRecords } from "../core/step-records.ts";

/**
 * - `now`: run it.
 * - `afterInactivity`, `afterLongInactivity`: run it, unless the handler does something first.
 * - `held`: do not run it, and do not wake the job for it.
 */
export type RetryTiming = "now" | "afterInactivity" | "afterLongInactivity" | "held";

export interface RetrySituation {
  readonly openOperations: readonly Operation[];
  readonly records: StepRecords;
  /** Whether an earlier delivery got further than the handler has so far. The step may have lost its race there. */
  readonly isReplayBehind: boolean;
  /** See `ResultOrder.hasOvertakingAhead`. Without that, a step that has no record has probably been added by a deployment. */
  readonly hasOvertakingAhead: boolean;
}

export function retryTimingOf(step: Operation, situation: RetrySituation): RetryTiming {
  const { openOperations, records, isReplayBehind, hasOvertakingAhead } = situation;
  // The next attempt of the enclosing step starts this one again.
  if (step.hasOutlivedOuter && openOperations.some((other) => other === step.outer)) return "held";
  if (!step.isOvertaken) return isReplayBehind && (step.hasFailedBefore || hasOvertakingAhead) ? "afterInactivity" : "now";
  if (!step.isAwaited || openOperations.some(({ seen }) => step.wasOvertakenBefore(seen))) return "held";
  if (!step.hasFailedSibling && !mayBeCompensated(step, records)) return "afterInactivity";
  return openOperations.some((other) => mayKeepHandlerWaiting(other, step)) ? "held" : "afterLongInactivity";
}

/** Whether the code around the step has stored an operation that it began after the step was overtaken. */
export function mayBeCompensated(step: Operation, records: StepRecords): boolean {
  return records.operations.some(
    ({ seen = 0, outer }) => step.wasOvertakenBefore(seen) && (outer === undefined || outer === step.outerName),
  );
}

/** Two overtaken steps that wait for their retries must not hold each other back. */
function mayKeepHandlerWaiting(other: Operation, step: Operation): boolean {
  return other.kind !== "step" || (other.outer === step.outer && (other.isRunning || !other.isOvertaken));
}
