/**
 * Finds the step behind a report that lacks the step's async context. A listener on a shared socket, for example, runs in the context in
 * which the socket was opened. Such a report belongs to the running step if there is only one, and the handler's own code has not made it.
 */
import { type CallContext, nativeCallContext } from "../../../core/environment.ts";
import type { Delivery } from "../../core/delivery.ts";
import { hasContextOfStep, isWithinStepOf, type Operation } from "./operation.ts";

/** Holds the receipt of the handler's delivery. A socket may keep its context for long, so that must not refer to the job's body. */
let currentHandler: CallContext<string> | null | undefined;

/** Calls the handler. Only one that can report gets a context, because an async context slows down all promises in some runtimes. */
export function runInHandlerContext({ job, stepReports }: Delivery, run: () => unknown): unknown {
  if (stepReports === null) return run();
  currentHandler ??= nativeCallContext();
  return currentHandler === null ? run() : currentHandler.run(job.receipt, run);
}

/** Returns null if the report has the context of its step, or belongs to no step. */
export function findStepOfReport(delivery: Delivery, runningSteps: readonly Operation[]): Operation | null {
  if (!currentHandler || runningSteps.length !== 1 || isWithinStepOf(delivery)) return null;
  const isFromHandler = currentHandler.getStore() === delivery.job.receipt && !hasContextOfStep(delivery);
  return isFromHandler ? null : (runningSteps[0] ?? null);
}
