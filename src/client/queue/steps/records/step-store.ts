/** Stores the records of a delivery's operations, and checks before and after that the delivery may go on. */
import type { ClientClock } from "../../../core/environment.ts";
import type { Delivery } from "../../core/delivery.ts";
import { errorWithoutStack } from "../../core/error-text.ts";
import type { Operation } from "../core/operation.ts";
import { permanentIfRefused } from "../core/step-checks.ts";
import type { KnownStep } from "../core/step-records.ts";
import type { NewStep, StepLog } from "./step-log.ts";

/**
 * Before a step runs, the worker asks the server whether it still has the lease. It saves that request if the last response is this recent,
 * as it is right after the previous step.
 */
const CONFIRMED_MS = 100;

export class StepStore {
  constructor(
    private readonly clock: ClientClock,
    private readonly delivery: Delivery,
    private readonly log: StepLog,
  ) {}

  get isLeaseConfirmed(): boolean {
    return this.clock.monotonicMs() - this.log.respondedAtMs <= CONFIRMED_MS;
  }

  /** The error with which an operation ends if its record cannot be stored. */
  get reasonToStop(): unknown {
    return this.delivery.abortReason ?? this.delivery.halt?.reason ?? errorWithoutStack("the lease was lost");
  }

  /**
   * Stores a record, and returns the first of its kind and name, which may be another delivery's. A step's value is stored even after the
   * lease is lost, so that the step need not run again, but this method then throws. After a timeout, the handler still gets that value
   * if it may yet succeed with it.
   */
  async store(operation: Operation, step: NewStep): Promise<KnownStep> {
    const stored = await permanentIfRefused(step.name, this.log.store(withMarks(operation, step)));
    this.delivery.checkLease();
    if (step.type !== "step" || !this.delivery.maySucceed) this.requireLease();
    if (stored === null) throw this.reasonToStop;
    return stored;
  }

  /** Like `store`, for the record of a failed attempt. See `StepLog.storeUnless`. */
  async storeUnless(isDone: () => boolean, operation: Operation, step: NewStep): Promise<void> {
    await permanentIfRefused(step.name, this.log.storeUnless(isDone, withMarks(operation, step)));
    this.requireLease();
    if (!isDone()) throw this.reasonToStop;
  }

  /** Like `store`, for the end of a `next`, which the server may refuse although the lease is valid. The records show whether it has. */
  async tryToStore(operation: Operation, step: NewStep): Promise<void> {
    await permanentIfRefused(step.name, this.log.store(withMarks(operation, step)));
    this.requireRunning();
  }

  requireRunning(): void {
    if (this.delivery.halt !== null) throw this.delivery.halt.reason;
    this.requireLease();
  }

  /** Throws if the delivery is aborted. It checks the lease itself, because after a pause of the process no timer has done so yet. */
  requireLease(): void {
    this.delivery.checkLease();
    if (this.delivery.abortReason !== null) throw this.delivery.abortReason;
  }
}

function withMarks({ seen, outerName }: Operation, step: NewStep): NewStep {
  return { ...step, seen: step.seen ?? seen, outer: outerName };
}
