/**
 * One call of a handler, with its steps and the functions that it has passed to `defer`.
 *
 * If the delivery halts before the handler has ended, for example because the job goes to sleep, the worker leaves the handler behind. It
 * stops waiting for the handler, whose open operations never settle, and the reason for the halt decides the outcome. Nothing may then
 * refer to the handler, so that it is collected.
 */
import { mayHaveTakenMessages } from "../core/delivered-steps.ts";
import type { Delivery } from "../core/delivery.ts";
import { errorText } from "../core/error-text.ts";
import { isFatal } from "../core/fatal-errors.ts";
import type { EndStay } from "../core/left-handlers.ts";
import { PermanentError, QueueMessage, SnoozeError } from "../core/message.ts";
import { runAsParent } from "../core/parent-jobs.ts";
import type { TraceSource } from "../core/tracing.ts";
import { runInHandlerContext } from "../steps/core/reporting-step.ts";
import { JobSteps, type JobStepsDeps } from "../steps/job-steps.ts";
import type { QueueHandler } from "./work-options.ts";

export class HandlerRun implements TraceSource {
  /** Created on first use, because most handlers have no steps. */
  #steps: JobSteps | null = null;
  readonly #cleanups: (() => unknown)[] = [];
  #cleanupState: "due" | "running" | "done" = "due";
  #hasReopenedFailures = false;
  /** Stops waiting for the handler. */
  #leave: ((result: undefined) => void) | null = null;
  /** Tells `LeftHandlers` that the handler has got past the code between two operations. */
  #endGap: EndStay | null = null;

  constructor(
    private readonly deps: JobStepsDeps,
    private readonly delivery: Delivery,
  ) {}

  get steps(): JobSteps | null {
    return this.#steps;
  }

  /** Whether the job is dying with a failure of this step that a redrive would not undo. */
  isFinalFailure(step: string): boolean {
    return this.#hasReopenedFailures && this.#steps?.hasFailed(step) === true;
  }

  openSteps(): JobSteps {
    this.#steps ??= new JobSteps(this.deps, this.delivery, {
      leave: () => this.#leave?.(undefined),
      noteOperation: () => this.#endGap?.(null),
      noteNoneOpen: () => this.#beginGap(),
      isCleaningUp: () => this.#cleanupState === "running",
    });
    return this.#steps;
  }

  stepErrors(): unknown[] {
    return this.#steps?.stepErrors ?? [];
  }

  /** A job that sleeps for the retry of a step has had a failure, which its trace should show. */
  toTraced(error: unknown): unknown {
    const errors = error instanceof SnoozeError ? (this.#steps?.errorsToRetry ?? []) : [];
    return errors.length === 0 ? error : errors[0];
  }

  /**
   * Calls the handler, and settles once its steps are stored and its cleanups have run. `onEarlyResult` gets the handler's result before
   * that, if the steps that still run may all have lost a race, for example against a user's signal to stop.
   */
  async run(handler: QueueHandler, onEarlyResult: (result: unknown) => void): Promise<unknown> {
    const { delivery } = this;
    QueueMessage.allowSteps(
      delivery.job,
      () => this.openSteps(),
      (cleanup) => this.#defer(cleanup),
    );
    let result: unknown;
    let failure: { readonly reason: unknown } | null = null;
    this.#beginGap();
    try {
      // `runAsParent` keeps the job in a global set until its promise settles, so the handler must be left inside it.
      result = await runAsParent(delivery.job, () => this.#callUntilLeft(handler));
    } catch (reason) {
      failure = { reason };
    }
    this.#endGap?.(failure);

    // From here on, a halt does not decide the outcome. It only ends the steps and waits that the handler has left open, such as a `waitFor`
    // that has lost a `Promise.race`.
    const wasLeft = delivery.state === "halted";
    delivery.moveTo("draining");
    if (!wasLeft && failure === null && this.#steps?.isLoaded !== true && mayHaveTakenMessages(delivery.job)) {
      try {
        await this.openSteps().load();
      } catch (reason) {
        failure = { reason };
      }
    }
    const steps = this.#steps;
    if (wasLeft) this.deps.leftHandlers.noteLeft();
    if (failure === null && (steps?.stepErrors.length ?? 0) === 0) this.deps.leftHandlers.noteProgress();
    if (steps !== null) {
      if (!wasLeft && failure !== null) steps.noteHandlerThrew(failure.reason);
      const draining = steps.drain(wasLeft ? "left" : failure === null ? "returned" : "threw");
      if (!wasLeft && failure === null && steps.hasThrownStepError) failure = await steps.findUnhandledFailure();
      // A stored result would make the job succeed in spite of a mistake, such as an unread message.
      const maySucceed = !wasLeft && failure === null && !(delivery.halt?.reason instanceof PermanentError);
      if (maySucceed && delivery.abortReason === null && steps.haveRunningStepsLostRaces) onEarlyResult(result);
      await draining;
    }

    // A halt with `PermanentError` counts even after the handler's end. It can mean that a step has run but its value cannot be stored, and
    // a retry would repeat that step's effect.
    const halt = wasLeft || delivery.halt?.reason instanceof PermanentError ? delivery.halt : null;
    const ending = halt ?? failure;
    if (steps !== null && ending?.reason instanceof SnoozeError) await steps.prepareSnooze();
    if (wasLeft) delivery.abort(halt?.reason as Error);
    this.#cleanupState = "running";
    if (this.#cleanups.length > 0) await this.#cleanUp();
    this.#cleanupState = "done";
    if (steps !== null && halt === null && failure !== null && this.#diesOf(failure.reason)) {
      await steps.reopenFailures();
      this.#hasReopenedFailures = true;
    }
    if (ending !== null) throw ending.reason;
    return result;
  }

  /** Settles when the handler and the steps that it has not awaited do, or when the handler is left behind. */
  #callUntilLeft(handler: QueueHandler): Promise<unknown> {
    return new Promise((resolve, reject) => {
      this.#leave = resolve;
      const onReturn = (result: unknown): void => {
        this.#steps?.noteLateEnd();
        const unawaited = this.#steps?.unawaitedSteps;
        if (unawaited === undefined || unawaited.length === 0) resolve(result);
        else Promise.all(unawaited).then(() => resolve(result), reject);
      };
      const onThrow = (error: unknown): void => {
        this.#steps?.noteLateEnd();
        reject(error);
      };
      Promise.resolve(runInHandlerContext(this.delivery, () => handler(this.delivery.job))).then(onReturn, onThrow);
    });
  }

  #beginGap(): void {
    if (this.delivery.state === "running") this.#endGap = this.deps.leftHandlers.enter(this.delivery, null);
  }

  /** Whether this error of the handler makes the job a dead letter. */
  #diesOf(error: unknown): boolean {
    if (this.delivery.abortReason !== null || error instanceof SnoozeError) return false;
    return isFatal(error) || QueueMessage.isLastAttemptOf(this.delivery.job);
  }

  /** A handler that was left behind while it was busy may still acquire something. That is released at once. */
  #defer(cleanup: () => unknown): void {
    this.#cleanups.push(cleanup);
    if (this.#cleanupState === "done") void this.#cleanUp();
  }

  /** It never rejects. */
  async #cleanUp(): Promise<void> {
    for (let cleanup = this.#cleanups.pop(); cleanup !== undefined; cleanup = this.#cleanups.pop()) {
      try {
        await cleanup();
      } catch (cause) {
        this.delivery.warn(`a function passed to defer has failed: ${errorText(cause)}`, { cause });
      }
    }
  }
}
