/**
 * Decides what happens between the operations of a delivery: when a wait is over, when a step is retried, and when the job goes to sleep.
 * A wait that is not over stays pending, while the handler's other branches go on. A step's backoff is such a wait too.
 *
 * The job goes to sleep like this (`next-action.ts` has the rules):
 *
 * 1. Only pending waits are left.
 * 2. The handler starts no operation and makes no report for `sleepAfterMs`. During this delay, the job listens for its signals and the ends
 *    of its children (`step-listener.ts`), and goes on if they come.
 * 3. The delivery halts, and the worker leaves the handler behind: its open and new operations never settle.
 * 4. The worker gives the job back to the queue, until its first deadline, a signal or the end of a call.
 */
import type { ClientClock } from "../../../core/environment.ts";
import type { Delivery } from "../../core/delivery.ts";
import { SnoozeError } from "../../core/message.ts";
import type { Operation } from "../core/operation.ts";
import { handlerEndedBefore } from "../core/step-checks.ts";
import type { StepRecords } from "../core/step-records.ts";
import type { RecordBudget } from "../records/record-budget.ts";
import type { StepLog } from "../records/step-log.ts";
import type { StepStore } from "../records/step-store.ts";
import { InactivityTimer } from "./inactivity-timer.ts";
import { nextAction } from "./next-action.ts";
import { PendingWaits } from "./pending-waits.ts";
import type { ResultOrder } from "./result-order.ts";
import { type RetryTiming, retryTimingOf } from "./retry-timing.ts";
import type { StepDiagnostics } from "./step-diagnostics.ts";

/**
 * A wait that ends within `sleepAfterMs` ends in this worker, without the job going to sleep. After this many such waits, the job sleeps
 * anyway. Otherwise a loop of short sleeps would occupy the worker's slot indefinitely. For the same reason, a job stops listening once it
 * has waited for this many times `sleepAfterMs` in all.
 */
const SHORT_WAITS_MAX = 4;
/** The least inactivity before a step that may have lost a race runs again, even if `sleepAfterMs` is less. */
const RETRY_INACTIVITY_MS_MIN = 1000;
/** The same, if the handler may be compensating the step. A needless wait costs only time, while a wrong retry ships a refunded order. */
const LONG_RETRY_INACTIVITY_MS_MIN = 30_000;

export interface StepSchedulerDeps {
  readonly clock: ClientClock;
  readonly worker: { readonly isStopped: boolean };
  readonly sleepAfterMs: number;
}

/** The parts of one delivery's steps that the scheduler uses. */
export interface ScheduledSteps {
  readonly delivery: Delivery;
  readonly records: StepRecords;
  readonly order: ResultOrder;
  readonly log: StepLog;
  readonly store: StepStore;
  readonly budget: RecordBudget;
  readonly diagnostics: StepDiagnostics;
  /** Returns the operations that have not ended, including pending waits. */
  openOperations(): Operation[];
  onHalt(): void;
}

export class StepScheduler {
  readonly #pendingWaits: PendingWaits;
  readonly #inactivity: InactivityTimer;
  #hasGoneToSleep = false;
  /**
   * Whether this delivery has waited for a signal, a message or children. It then listens even before a plain sleep, because that also tells
   * the server that the job need not be woken for what the handler has already got.
   */
  #hasReasonToListen = false;
  #shortWaitCount = 0;
  /** The total time of the finished periods of `#isWaiting`, and the monotonic time at which the latest period began. */
  #totalWaitingMs = 0;
  #waitingSinceMs = 0;
  /** True while the handler is blocked, and the worker waits to put the job to sleep, to retry a step or to skip operations. */
  #isWaiting = false;
  /** The monotonic time at which `#isWaiting` last ended through a timer, a deadline or a signal. The timeout restarts from it. */
  #waitedUntilMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly deps: StepSchedulerDeps,
    private readonly steps: ScheduledSteps,
  ) {
    this.#pendingWaits = new PendingWaits(deps.clock, steps.log, steps.records, () => steps.order.wake());
    this.#inactivity = new InactivityTimer(deps.clock);
  }

  /** The time since the handler was last blocked by a wait, or by a result that was held back. Infinite if it never was. */
  get msSinceWaiting(): number {
    return this.#isWaiting ? 0 : this.deps.clock.monotonicMs() - this.#waitedUntilMs;
  }

  /** Whether the worker has put the job to sleep, as opposed to a `SnoozeError` of the program. */
  get hasGoneToSleep(): boolean {
    return this.#hasGoneToSleep;
  }

  /** Resolves when the wait is over, or the step may run again. Rejects if the delivery halts first. */
  async waitUntilOver(operation: Operation, untilMs: number): Promise<void> {
    this.steps.store.requireRunning();
    this.noteActivity();
    this.#hasReasonToListen ||= operation.kind === "wait" || operation.kind === "next" || operation.kind === "call";
    await this.#pendingWaits.add(operation, untilMs);
    if (this.#isWaiting && operation.kind !== "call") this.#shortWaitCount += 1;
    this.#noteEndOfWaiting();
    // Each attempt of a step has the whole timeout, even if its backoff was too short for a pause.
    if (operation.attempt.number > 0) this.restartTimeout();
    this.noteActivity();
    this.steps.store.requireRunning();
  }

  /** Gives the handler its whole timeout again, as the end of a pause does. */
  restartTimeout(): void {
    this.#waitedUntilMs = this.deps.clock.monotonicMs();
  }

  /** Keeps the job awake until this report has settled. */
  trackReport(report: Promise<void>): Promise<void> {
    return this.#inactivity.trackReport(report);
  }

  /** Cancels the countdown to a sleep, a retry or a skip. `decide` runs again once the handler is blocked, and may restart it. */
  noteActivity(): void {
    this.#inactivity.cancel();
    this.#isWaiting = false;
    this.steps.order.wake();
  }

  /** Call it after each response about the job's steps. */
  noteResponse(): void {
    this.#pendingWaits.noteResponse();
    if (this.steps.delivery.abortReason !== null) this.noteActivity();
  }

  /** Stops new operations from starting, and ends the pending waits. */
  halt(reason: unknown): void {
    this.noteActivity();
    this.steps.delivery.haltWith(reason);
    this.#pendingWaits.resumeAll();
    this.steps.onHalt();
  }

  /** `ResultOrder` calls it whenever the handler has run as far as its results allow. */
  decide(): void {
    const { delivery, order } = this.steps;
    if (delivery.halt !== null) {
      order.rejectHeldBack(delivery.halt.reason);
      return;
    }
    this.#pendingWaits.watchDeadlines();
    if (this.#pendingWaits.resumeEnded()) return;
    // There is nothing to decide between plain steps.
    if (this.#pendingWaits.isEmpty && !order.isHoldingBack) return;
    const action = nextAction({
      openOperations: this.steps.openOperations(),
      pendingWaits: this.#pendingWaits.operations,
      stepsToRetry: this.#pendingWaits.operations.filter((step) => step.kind === "step" && this.#timingOf(step) !== "held"),
      hasMissingOperations: order.isHoldingBack,
      isAborted: delivery.abortReason !== null,
      hasHandlerEnded: delivery.hasReached("draining"),
    });
    // Without a backoff, the retries of a step could keep a stopping worker from ending. So it leaves them to the next delivery.
    const leavesRetries =
      this.deps.worker.isStopped && action === "sleep" && this.#pendingWaits.dueSteps.every(({ attempt }) => attempt.number > 0);
    if (action !== "haltForAbort" && !leavesRetries && this.#retryDueSteps()) return;
    if (action === "haltForAbort") this.halt(delivery.abortReason);
    else if (action === "haltForHandlerEnd") this.halt(handlerEndedBefore("wait"));
    else if (action === "awaitMissingOperations") this.#awaitMissingOperations();
    else if (action === "waitInPlace") this.#beginWaiting();
    else if (action === "sleep") this.#sleepAfterInactivity();
  }

  /** Runs the steps whose backoff is over, now or after a period of inactivity. Returns false if there is none that may run. */
  #retryDueSteps(): boolean {
    const { delivery } = this.steps;
    const pendingWaits = this.#pendingWaits;
    const dueWith = (timing: RetryTiming): Operation[] => pendingWaits.dueSteps.filter((step) => this.#timingOf(step) === timing);
    const immediate = dueWith("now");
    const soon = dueWith("afterInactivity");
    // A stopping worker leaves that long wait to the next delivery, unless a sleep would cut an enclosing step off.
    const mayWaitLong = ({ outer }: Operation): boolean => !this.deps.worker.isStopped || outer?.isRunning === true;
    const late = dueWith("afterLongInactivity").filter(mayWaitLong);
    const due = [...immediate, ...soon, ...late];
    if (due.length === 0) return false;
    if (delivery.hasReached("draining") && due.some(({ outer }) => !outer?.isRunning)) {
      this.halt(handlerEndedBefore("step"));
      return true;
    }
    // A wait or a call that is storing a record may be about to win a race against these steps. It causes another decision soon.
    const pending = new Set(pendingWaits.operations);
    if (this.steps.openOperations().some((other) => other.kind !== "step" && !other.hasResult && !pending.has(other))) return true;
    const { sleepAfterMs } = this.deps;
    if (immediate.length > 0) pendingWaits.resume(immediate);
    else if (soon.length > 0) this.#afterInactivity(Math.max(sleepAfterMs, RETRY_INACTIVITY_MS_MIN), () => pendingWaits.resume(soon));
    else this.#retryAfterLongInactivity(late, () => !late.every(mayWaitLong));
    return true;
  }

  #retryAfterLongInactivity(steps: readonly Operation[], givesUp: () => boolean): void {
    const { delivery, diagnostics, order } = this.steps;
    const inactiveMs = Math.max(this.deps.sleepAfterMs, LONG_RETRY_INACTIVITY_MS_MIN);
    const endsEarly = (): boolean => givesUp() || delivery.abortReason !== null;
    const retry = ({ isReporting }: { readonly isReporting: boolean }): void => {
      if (isReporting || endsEarly()) {
        this.noteActivity();
        return;
      }
      diagnostics.noteLateRetries(steps, inactiveMs);
      for (const step of steps) {
        step.forgetOvertaking();
        step.neededAt = order.seen;
      }
      this.#pendingWaits.resume(steps);
    };
    this.#afterInactivity(inactiveMs, retry, endsEarly);
  }

  #timingOf(step: Operation): RetryTiming {
    const { order, records } = this.steps;
    const isReplayBehind = order.isHoldingBack || order.hasOuterOperationsAhead;
    const hasOvertakingAhead = isReplayBehind && order.hasOvertakingAhead;
    return retryTimingOf(step, { openOperations: this.steps.openOperations(), records, isReplayBehind, hasOvertakingAhead });
  }

  #sleepAfterInactivity(): void {
    if (this.#shortWaitCount >= SHORT_WAITS_MAX) this.#pendingWaits.ignoreDeadlines();
    this.#afterInactivity(this.deps.sleepAfterMs, ({ isReporting }) => this.#sleep(isReporting));
    if (this.#hasReasonToListen) this.steps.log.listen(() => this.#listenMs);
  }

  /** How much longer the job may listen. A stopping worker does not listen, because it would then have to wait for the rest of the handler. */
  get #listenMs(): number {
    const { worker, sleepAfterMs } = this.deps;
    const mayKeepSlot = this.#totalWaitingMs < SHORT_WAITS_MAX * sleepAfterMs;
    return this.#isWaiting && mayKeepSlot && !worker.isStopped ? this.#inactivity.leftMs : 0;
  }

  #awaitMissingOperations(): void {
    const { order, budget, diagnostics } = this.steps;
    this.#afterInactivity(Math.max(order.inactivityBeforeSkipMs, this.deps.sleepAfterMs), () => {
      diagnostics.beforeSkip();
      order.skip({ isStepRunning: budget.reservations.size > 0 || this.#pendingWaits.operations.some(({ kind }) => kind === "step") });
      diagnostics.afterSkip();
    });
  }

  /** Calls `run` once the handler has been inactive for this long, unless `noteActivity` comes first. */
  #afterInactivity(inactiveMs: number, run: (handler: { readonly isReporting: boolean }) => void, endsEarly?: () => boolean): void {
    this.#beginWaiting();
    const end = (handler: { readonly isReporting: boolean }): void => {
      this.#noteEndOfWaiting();
      run(handler);
    };
    this.#inactivity.start(inactiveMs, end, endsEarly);
  }

  #beginWaiting(): void {
    if (!this.#isWaiting) this.#waitingSinceMs = this.deps.clock.monotonicMs();
    this.#isWaiting = true;
  }

  #noteEndOfWaiting(): void {
    if (!this.#isWaiting) return;
    this.#waitedUntilMs = this.deps.clock.monotonicMs();
    this.#totalWaitingMs += this.#waitedUntilMs - this.#waitingSinceMs;
    this.#isWaiting = false;
  }

  /**
   * Puts the job to sleep until its first deadline. The worker cannot see work outside steps, so it may be interrupting some. It watches
   * for signs of that afterwards, and warns.
   */
  #sleep(isReporting: boolean): void {
    const { delivery, diagnostics } = this.steps;
    if (delivery.abortReason !== null) {
      this.halt(delivery.abortReason);
      return;
    }
    const pending = this.#pendingWaits.operations;
    const held = new Set(pending.filter((operation) => operation.kind === "step" && this.#timingOf(operation) === "held"));
    const awaited = pending.filter((operation) => !held.has(operation));
    diagnostics.noteSleep(awaited, held, this.deps.sleepAfterMs);
    if (isReporting) diagnostics.noteHandlerWorking();
    this.#hasGoneToSleep = true;
    this.halt(new SnoozeError(this.#pendingWaits.leftMsOf(awaited)));
  }
}
