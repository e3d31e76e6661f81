/**
 * Decides what a delivery does once its handler has run as far as its results allow. `step-scheduler.ts` carries the decision out. An operation
 * is a step, sleep, wait or call that the handler has started.
 */
import type { Operation } from "../core/operation.ts";

export interface HandlerSituation {
  /** The operations that have not ended, including the pending waits. */
  readonly openOperations: readonly Operation[];
  /** The sleeps, waits, calls and backoffs that are not over. */
  readonly pendingWaits: readonly Operation[];
  /** The steps among those that are retried once their backoff is over. */
  readonly stepsToRetry: readonly Operation[];
  /** Whether results are held back until the handler starts operations that an earlier delivery had started (`result-order.ts`). */
  readonly hasMissingOperations: boolean;
  readonly isAborted: boolean;
  readonly hasHandlerEnded: boolean;
}

/**
 * - `none`: nothing is waiting, or some operation is still at work, such as a running step.
 * - `haltForAbort`: end the waits, because the lease is lost or the handler has timed out.
 * - `haltForHandlerEnd`: end the waits that the handler has left open at its end.
 * - `awaitMissingOperations`: give the handler some time to start the missing operations, and then skip them.
 * - `waitInPlace`: keep the job during the backoff of a step inside another. A sleep would cut the outer function off, with whatever it holds.
 * - `sleep`: give the job back to the queue, unless the handler does something soon.
 */
export type NextAction = "none" | "haltForAbort" | "haltForHandlerEnd" | "awaitMissingOperations" | "waitInPlace" | "sleep";

export function nextAction(situation: HandlerSituation): NextAction {
  if (situation.pendingWaits.length === 0 && !situation.hasMissingOperations) return "none";
  if (situation.isAborted) return "haltForAbort";
  const isBlocked = areAllBlocked(situation);
  if (isBlocked && situation.hasHandlerEnded) return "haltForHandlerEnd";
  if (situation.hasMissingOperations) return "awaitMissingOperations";
  if (isBlocked && situation.stepsToRetry.some(({ blockedSteps }) => blockedSteps.some(({ isRunning }) => isRunning))) return "waitInPlace";
  // A handler that has awaited none of its waits is busy with other work. If it were left behind, that could overlap the next delivery.
  return isBlocked && situation.openOperations.some(({ isAwaited }) => isAwaited) ? "sleep" : "none";
}

/** Whether every open operation is a pending wait, a step that encloses a blocked operation, or has a result that is held back. */
function areAllBlocked({ openOperations: operations, pendingWaits, hasMissingOperations }: HandlerSituation): boolean {
  // A result is held back either for a missing operation, or behind a call that waits for redriven children. The second can take long, so
  // the steps that enclose such an operation are blocked too.
  const behindRedrive = hasMissingOperations ? [] : operations.filter((operation) => operation.hasResult);
  const blocked = new Set([...pendingWaits, ...behindRedrive].flatMap((operation) => [operation, ...operation.blockedSteps]));
  return operations.every((operation) => blocked.has(operation) || operation.hasResult);
}
