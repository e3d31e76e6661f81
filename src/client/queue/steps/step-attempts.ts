/**
 * Runs the function of a step until the step has a stored outcome, which is its value or its final failure.
 *
 * Invariants:
 * - The function runs only if its record will fit within the job's limit on records.
 * - Each failed attempt is stored before the next begins, so the count of attempts survives a crash.
 * - An attempt that a timeout or a lost lease has interrupted is no failure of the step, because it may have had its effect.
 * - Neither is the worker's stop. A step that obeys it is left to the next worker.
 */
import type { FailedAttempt } from "../../../wire/jobs.ts";
import { errorText } from "../core/error-text.ts";
import { isFatal } from "../core/fatal-errors.ts";
import type { LeftHandlers } from "../core/left-handlers.ts";
import { QueueMessage, RetryLaterError, SnoozeError, toRetryDelayMs } from "../core/message.ts";
import type { StepOptions } from "../core/step-methods.ts";
import { toStoredError, toStoredText } from "../core/stored-error.ts";
import { checkWasNoCall } from "./changed-kinds.ts";
import type { Operation } from "./core/operation.ts";
import { checkFunction, checkStepOptions, handlerEndedBefore, permanentIfRefused, recordLimitError } from "./core/step-checks.ts";
import { resultOf, type StepResult } from "./core/step-records.ts";
import { unawaitedFailureWarning } from "./core/step-warnings.ts";
import type { FailedSteps } from "./failed-step.ts";
import { restoreStepValue, type StepValues } from "./records/step-values.ts";
import type { ScheduledSteps, StepScheduler } from "./scheduling/step-scheduler.ts";

const STEP_ERRORS_MAX = 10;

export interface StepAttemptsDeps {
  readonly stepValues: StepValues;
  readonly leftHandlers: LeftHandlers;
  /** The signal that stops the worker. */
  readonly stopSignal: AbortSignal | undefined;
}

export interface AttemptHost extends ScheduledSteps {
  readonly scheduler: StepScheduler;
  readonly failedSteps: FailedSteps;
  hasHandlerReturned(): boolean;
}

export class StepAttempts {
  /** The error of the latest failed attempt of each step that has failed in this delivery, and is to be retried. */
  readonly #errorsToRetry = new Map<string, unknown>();
  readonly #stepErrors: unknown[] = [];
  /** The most records that a step's function can have used. See `#usedBy`. */
  #usedCountMax = Number.POSITIVE_INFINITY;
  #seenByFunctions = 0;

  constructor(
    private readonly deps: StepAttemptsDeps,
    private readonly host: AttemptHost,
  ) {}

  /** See `TracedAttempt.stepErrors`. */
  get stepErrors(): unknown[] {
    return [...this.#stepErrors];
  }

  /** The errors that steps have thrown in this delivery, if those steps have no outcome yet. */
  get errorsToRetry(): unknown[] {
    return [...this.#errorsToRetry].flatMap(([name, error]) => (this.host.records.outcomeOf(name) === undefined ? [error] : []));
  }

  /** The highest `seen` of the steps whose functions have run in this delivery. */
  get seenByFunctions(): number {
    return this.#seenByFunctions;
  }

  /** Call it when the handler has thrown. */
  noteHandlerThrew(error: unknown): void {
    const { order, failedSteps } = this.host;
    const failure = failedSteps.recordBehind(error) ?? failedSteps.recordBehind((error as Error | null)?.cause);
    if (failure !== undefined) this.#usedCountMax = failure.index;
    else if (order.isHandlerReacting) this.#usedCountMax = order.seen - 1;
  }

  async run(step: Operation, run: () => unknown, options: StepOptions): Promise<StepResult> {
    const { records, order, store, log } = this.host;
    const { name } = step;
    checkStepOptions(name, options);
    step.neededAt = records.neededAtOf(name);
    const isOpen = (): boolean => records.outcomeOf(name) === undefined;
    for (;;) {
      const outcome = records.outcomeOf(name);
      if (outcome !== undefined) return { ...resultOf(outcome), value: restoreStepValue(outcome.value) };
      checkFunction(name, run);
      step.hasFailedBefore = records.failures.attemptCountOf(name) > 0;
      // In a replay, even a step without a failure may have lost a race. Its earlier delivery may have crashed while it ran.
      if (step.hasFailedBefore || order.isReplaying) await this.#waitForTurn(step, options.signal);
      if (isOpen() && !store.isLeaseConfirmed) await permanentIfRefused(name, log.read());
      if (isOpen()) await this.#attempt(step, run, options);
    }
  }

  async #waitForTurn(step: Operation, signal: AbortSignal | undefined): Promise<void> {
    const { records, scheduler } = this.host;
    const noteAbort = (): void => scheduler.noteActivity();
    signal?.addEventListener("abort", noteAbort);
    try {
      await scheduler.waitUntilOver(step, records.failures.retryAtMsOf(step.name) ?? Number.NEGATIVE_INFINITY);
    } finally {
      signal?.removeEventListener("abort", noteAbort);
    }
  }

  /** Runs the function once, and stores its value or its error. */
  async #attempt(step: Operation, run: () => unknown, options: StepOptions): Promise<void> {
    const { delivery, records, store, budget, diagnostics } = this.host;
    const { name } = step;
    store.requireRunning();
    checkWasNoCall(name, records);
    if (!budget.reserve(step)) throw recordLimitError(name);
    const failedCount = records.failures.attemptCountOf(name);
    this.#handOverIfStopped(options.signal?.reason);
    if (options.signal?.aborted) return this.#storeAbort(step, failedCount, options.signal.reason);

    const number = failedCount + 1;
    step.attempt = { number, isLast: number >= (options.attemptsMax ?? QueueMessage.attemptsMaxOf(delivery.job)) };
    this.#seenByFunctions = Math.max(this.#seenByFunctions, step.seen);
    const endStay = this.deps.leftHandlers.enter(delivery, name);
    const outcome = await step.runFunction(run);
    endStay(outcome?.status === "rejected" && !step.signal?.aborted ? outcome : null);
    if (outcome?.status === "fulfilled") this.deps.leftHandlers.noteProgress();
    // Another delivery has stored a value.
    if (records.outcomeOf(name) !== undefined) return;
    // A function that has obeyed the job's signal may have returned early, and half a value would be replayed in every later delivery.
    if (outcome === null || step.isInterrupted || QueueMessage.isInterrupted(delivery.job)) throw store.reasonToStop;
    if (outcome.status === "rejected") {
      // Node's own functions throw an error that has the signal's reason as its cause.
      this.#handOverIfStopped(options.signal?.reason, outcome.reason, (outcome.reason as Error | null)?.cause);
      if (options.signal?.aborted) return this.#storeAbort(step, number, outcome.reason);
      return this.#storeError(step, outcome.reason, options);
    }
    diagnostics.noteValue(step, this.host.hasHandlerReturned());
    const value = this.deps.stepValues.encode(name, outcome.value, delivery);
    await store.store(step, { type: "step", name, value, used: this.#usedBy(step) });
  }

  /** Snoozes the job if the worker's stop is among these reasons. A signal from `AbortSignal.any` has the same reason as its source. */
  #handOverIfStopped(...reasons: unknown[]): void {
    const { stopSignal } = this.deps;
    if (stopSignal?.aborted && reasons.includes(stopSignal.reason)) throw new SnoozeError(0);
  }

  /** Ends a step whose signal has aborted. That is stored like any failure, so that a later delivery does not run the step either. */
  async #storeAbort(step: Operation, attemptCount: number, reason: unknown): Promise<void> {
    if (this.host.hasHandlerReturned()) throw handlerEndedBefore("step");
    await this.#storeFailure(step, "failed", { attempt: Math.max(attemptCount, 1), error: toStoredError(reason) }, this.#usedBy(step));
  }

  async #storeError(step: Operation, error: unknown, { backoffMs }: StepOptions): Promise<void> {
    const { delivery, store, failedSteps } = this.host;
    const { number: attempt } = step.attempt;
    store.requireLease();
    if (error instanceof SnoozeError) throw error;
    if (this.host.hasHandlerReturned()) {
      if (!step.mayHaveLostRace) delivery.warn(unawaitedFailureWarning(step.name, errorText(error)));
      throw handlerEndedBefore("step");
    }

    delivery.stepReports?.noteStepFailed(step.name);
    const passedOn = failedSteps.passedOnBy(error);
    if (passedOn !== undefined) {
      // The function has only passed another step's failure on. `onError` has had that already, and this step has not acted on it.
      const used = Math.min(this.#usedBy(step), Math.max(step.seen, passedOn.index));
      return this.#storeFailure(step, "failed", { attempt, error: passedOn.error, origin: passedOn.origin }, used);
    }
    const isLast = step.attempt.isLast || isFatal(error);
    step.attempt = { number: attempt, isLast };
    step.inContext(() => delivery.reportError(error), { isReport: true });
    this.#stepErrors.push(error);
    if (this.#stepErrors.length > STEP_ERRORS_MAX) this.#stepErrors.shift();
    if (isLast) return this.#storeFailure(step, "failed", { attempt, error: toStoredError(error) }, this.#usedBy(step));
    this.#errorsToRetry.set(step.name, error);
    const delayMs = error instanceof RetryLaterError ? toRetryDelayMs(error.delayMs) : undefined;
    const failure = { attempt, error: toStoredText(error), backoffMs: toRetryDelayMs(backoffMs) };
    await this.#storeFailure(step, "retry", failure, this.#usedBy(step), delayMs);
  }

  async #storeFailure(step: Operation, type: "retry" | "failed", failure: FailedAttempt, used: number, ms?: number): Promise<void> {
    const { records, store, budget } = this.host;
    const { name } = step;
    store.requireLease();
    const countBefore = records.failures.attemptCountOf(name);
    const isDone = (): boolean => records.failures.attemptCountOf(name) > countBefore || records.outcomeOf(name) !== undefined;
    const seen = type === "retry" && failure.attempt > 1 ? step.neededAt : step.seen;
    await store.storeUnless(isDone, step, { type, name, value: JSON.stringify(failure), ms, seen, used });
    budget.release(step);
  }

  /**
   * Returns how many records a step's function can have used by now. It may have awaited any result that the handler has got. The exception
   * is a result that has made the handler throw, as in a `Promise.all`: the running siblings have not acted on that.
   */
  #usedBy({ seen, seenAtInnerFailure }: Operation): number {
    return Math.max(seen, seenAtInnerFailure, Math.min(this.host.order.seen, this.#usedCountMax));
  }
}
