/**
 * Takes one delivery from its receipt to its outcome, through the states in `core/delivery.ts`. The methods stand in that order.
 *
 * Invariants:
 * - A handler whose signal has aborted has failed, even if it returns. One that never asked for its signal cannot have obeyed it.
 * - If the delivery halts before its handler has ended, the halt is its outcome, whatever the handler catches or returns.
 * - A job with output is acknowledged only after its result is stored, or the worker has given up on that. Its lease is kept until then.
 * - Only a running handler holds a slot for long. One that has timed out does not, or else a few hung ones would end all work.
 * - A handler that has timed out keeps its lease if other jobs wait for that, so that they do not run next to it.
 */

import { acceptingSignal } from "../../core/signal-arguments.ts";
import type { Delivery } from "../core/delivery.ts";
import { endsWithin } from "../core/ends-within.ts";
import { errorReport, errorWithoutStack } from "../core/error-text.ts";
import { PermanentError, QueueMessage, RetryLaterError, SnoozeError } from "../core/message.ts";
import type { AttemptTracer } from "../core/tracing.ts";
import { JobSteps, type JobStepsDeps } from "../steps/job-steps.ts";
import { isLackOfSteps } from "../steps/step-requests.ts";
import type { Isolation } from "./isolation.ts";
import { JobOutput, type JobOutputDeps, type Written } from "./job-output.ts";
import type { LeaseChecks } from "./lease-checks.ts";
import type { Leases } from "./leases.ts";
import type { Outcomes } from "./outcomes.ts";
import type { Snoozes } from "./snoozes.ts";
import type { WaitingResults } from "./waiting-results.ts";
import type { QueueHandler } from "./work-options.ts";
import type { WorkerLoop } from "./worker-loop.ts";

/** A handler that has timed out keeps its lease for one more term, within these bounds. `pico queue work` kills a command sooner. */
const HOLD_MS_MIN = 10_000;
const HOLD_MS_MAX = 60_000;
/** A result keeps its slot this long. Most are stored sooner, and their acknowledgements then share a request with the next receive. */
const RESULT_SLOT_MS = 100;

/** All of a worker's attempts in one queue share these. */
export interface AttemptDeps extends JobOutputDeps, JobStepsDeps {
  readonly worker: WorkerLoop;
  readonly handler: QueueHandler;
  readonly timeoutMs: number | undefined;
  readonly leases: Leases;
  readonly leaseChecks: LeaseChecks;
  readonly outcomes: Outcomes;
  readonly snoozes: Snoozes;
  readonly waitingResults: WaitingResults;
  readonly isolation: Isolation;
  readonly tracer: AttemptTracer;
}

export class Attempt {
  readonly #message: QueueMessage;
  readonly #output: JobOutput | null;
  /** Created on first use, because most handlers have no steps. */
  #steps: JobSteps | null = null;
  /** Settles when the handler and its steps have ended. It is still pending after a timeout. */
  #handling: Promise<unknown> | null = null;

  constructor(
    private readonly deps: AttemptDeps,
    private readonly delivery: Delivery,
  ) {
    this.#message = delivery.message;
    this.#output = delivery.message.hasOutput ? new JobOutput(deps, delivery) : null;
  }

  /** Runs the handler, unless the job has already succeeded in this worker, or the worker cannot run it now. */
  start(): void {
    const { worker, leases, waitingResults, isolation } = this.deps;
    const earlierResult = waitingResults.find(this.#message.ref);
    if (leases.hasSucceeded(this.#message)) this.#acknowledge();
    else if (earlierResult !== undefined) void this.#settleAfter(earlierResult);
    else if (worker.isStopped || !isolation.enter(this.#message)) this.#release();
    else void this.#run();
  }

  async #settleAfter(earlierResult: Promise<Written>): Promise<void> {
    this.delivery.moveTo("writing");
    if ((await earlierResult).status === "stale") this.#release();
    else this.#acknowledge();
    this.deps.worker.schedulePump();
  }

  /** It never rejects. */
  async #run(): Promise<void> {
    const { worker, isolation, tracer } = this.deps;
    const output = this.#output;
    worker.takeSlot();
    try {
      if (output !== null && (await this.#startOutput(output)) === "finished") this.#succeed();
      else {
        const result = await tracer.trace(this.#message, () => this.#handleInTime());
        if (output === null) this.#succeed();
        else await this.#succeedWith(result, output);
      }
    } catch (error) {
      await this.#fail(error, output);
    }
    output?.close();
    isolation.leave(this.#message);
    worker.schedulePump();
  }

  /** Returns `finished` if an earlier delivery has stored a result. Only a later one waits to learn that. */
  async #startOutput(output: JobOutput): Promise<"running" | "finished"> {
    const message = this.#message;
    this.deps.leaseChecks.start();
    message.report = acceptingSignal(1, (value, options) => this.#openSteps().trackReport(output.report(value, options)));
    if (message.attempt === 1 && !message.isRedelivered) {
      output.startSoon();
      return "running";
    }
    const status = await output.startAndWait();
    if (status === "stale") throw message.signal.reason;
    return status;
  }

  async #handleInTime(): Promise<unknown> {
    const { timeoutMs } = this.deps;
    if (timeoutMs !== undefined && !(await this.#endsInTime(timeoutMs))) {
      const error = errorWithoutStack(`the handler timed out after ${timeoutMs} ms`);
      this.delivery.abort(error);
      throw error;
    }
    const result = await this.#startHandler();
    if (QueueMessage.isInterrupted(this.#message)) throw this.#message.signal.reason;
    return result;
  }

  /** The timeout starts again after a wait, whether the job has slept through that or the worker has kept it. */
  async #endsInTime(timeoutMs: number): Promise<boolean> {
    const { clock } = this.deps;
    for (let leftMs = timeoutMs; leftMs > 0; ) {
      if (await endsWithin(clock, leftMs, () => this.#startHandler())) return true;
      leftMs = timeoutMs - (this.#steps?.msSinceWaiting ?? timeoutMs);
    }
    return false;
  }

  #startHandler(): Promise<unknown> {
    this.#handling ??= this.#handle();
    return this.#handling;
  }

  async #handle(): Promise<unknown> {
    const { delivery } = this;
    QueueMessage.allowSteps(this.#message, () => this.#openSteps());
    let result: unknown;
    let failure: { readonly reason: unknown } | null = null;
    try {
      result = await this.deps.handler(this.#message);
    } catch (reason) {
      failure = { reason };
    }

    // From here on, a halt only ends what the handler has left behind, such as the wait that has lost a race.
    const wasHalted = delivery.state === "halted";
    delivery.moveTo("draining");
    // A user who has stopped a step is waiting for the result. Only the acknowledgement, which frees the job's key, waits for that step.
    const hasSucceeded = failure === null && !wasHalted && delivery.abortReason === null;
    if (hasSucceeded && this.#steps?.runsOnlyLosers) void this.#output?.finish(result);
    if (this.#steps !== null) await this.#steps.drain(failure === null ? "returned" : "threw");

    // A step that has had its effect and cannot be stored must not run again, whatever else has failed.
    if (wasHalted || delivery.halt?.reason instanceof PermanentError) throw delivery.halt?.reason;
    if (failure !== null) throw failure.reason;
    return result;
  }

  #openSteps(): JobSteps {
    this.#steps ??= new JobSteps(this.deps, this.delivery);
    return this.#steps;
  }

  #succeed(): void {
    this.#acknowledge();
    this.deps.worker.freeSlot();
  }

  async #succeedWith(result: unknown, output: JobOutput): Promise<void> {
    const { clock, worker, outcomes, waitingResults } = this.deps;
    const { ref, receipt, body } = this.#message;
    this.delivery.moveTo("writing");
    const writing = output.finish(result);
    // If other results wait, this one will too.
    const isPrompt = waitingResults.count === 0 && (await endsWithin(clock, RESULT_SLOT_MS, () => writing));
    if (!isPrompt) {
      worker.freeSlot();
      await waitingResults.keep(ref, writing, output.unwrittenBytes + (body?.length ?? 0));
    }
    if ((await writing).status === "stale") {
      this.delivery.moveTo("settling");
      outcomes.retry(receipt, "the lease was lost before the result was stored");
    } else this.#acknowledge();
    if (isPrompt) worker.freeSlot();
  }

  async #fail(error: unknown, output: JobOutput | null): Promise<void> {
    const { worker, outcomes, snoozes, isolation } = this.deps;
    const { delivery } = this;
    const message = this.#message;
    const isSnooze = error instanceof SnoozeError;
    // The server is too old for steps. No job can run, and none must use up its attempts for that.
    const lacksSteps = isLackOfSteps(error);
    if (lacksSteps) worker.fail(error);
    // A handler that ends because its job was cancelled has not failed.
    else if (!isSnooze && !delivery.isJobRemoved) worker.report(error, message);
    isolation.leave(message);
    worker.freeSlot();
    if (message.isOrdered || message.holdsKey || message.holdsSlot) await this.#holdLeaseWhileHandling();

    if (output !== null) {
      delivery.moveTo("writing");
      // The readers of the output see each failed attempt, and the server takes no reports after its outcome.
      if (!isSnooze) output.start();
      await output.flush();
    }

    delivery.moveTo("settling");
    if (isSnooze) snoozes.add(message, error.delayMs);
    else if (lacksSteps) outcomes.release(message.receipt);
    else if (error instanceof PermanentError) outcomes.reject(message.receipt, errorReport(error));
    else outcomes.retry(message.receipt, errorReport(error), error instanceof RetryLaterError ? error.delayMs : undefined);
  }

  /**
   * Waits for a handler that has timed out. A limit on a key holds for as long as it runs, unless the job is cancelled or the worker
   * stops. Any other hold is bounded, so that a handler that never returns cannot block an ordered key or the whole queue permanently.
   */
  async #holdLeaseWhileHandling(): Promise<void> {
    const { clock, worker } = this.deps;
    const termMs = Math.min(Math.max(this.#message.leaseMs, HOLD_MS_MIN), HOLD_MS_MAX);
    for (let terms = 1; !(await endsWithin(clock, termMs, () => this.#handling)); terms++) {
      if (!this.#message.holdsKey || this.delivery.isLeaseRefused || worker.isStopped) return;
      if (terms > 1) continue;
      const remedy = "make it obey message.signal; to free the key now, cancel the job or restart the worker";
      this.delivery.warn(`the handler still runs ${termMs} ms after its timeout, and keeps its key until it ends; ${remedy}`);
    }
  }

  #acknowledge(): void {
    this.delivery.moveTo("settling");
    this.deps.leases.noteSuccess(this.delivery);
    this.deps.outcomes.ack(this.#message.receipt);
  }

  #release(): void {
    this.delivery.moveTo("settling");
    this.deps.outcomes.release(this.#message.receipt);
  }
}
