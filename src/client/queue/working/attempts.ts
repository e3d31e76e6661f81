/**
 * Takes each delivery from the start of its handler to its outcome.
 *
 * Invariants:
 * - A handler whose signal has aborted has failed, even if it returns. One that never asked for its signal cannot have obeyed it.
 * - A job with output is acknowledged only after its result is stored, or the worker has given up on that. Its lease is kept until then.
 * - An attempt with steps lasts until those that are running are stored, and they may overrule the handler's outcome (`JobSteps.finish`).
 * - Only a running handler holds a slot for long. One that has timed out does not, or else a few hung ones would end all work.
 * - A handler that has timed out keeps its lease if other jobs wait for that, so that they do not run next to it.
 */

import { MIB } from "../../../lib/limits.ts";
import type { ClientClock } from "../../core/environment.ts";
import { acceptingSignal } from "../../core/signal-arguments.ts";
import { endsWithin } from "../core/ends-within.ts";
import { errorReport, errorWithoutStack } from "../core/error-text.ts";
import { JobWarning, PermanentError, QueueMessage, RetryLaterError, SnoozeError } from "../core/message.ts";
import type { AttemptTracer } from "../core/tracing.ts";
import type { JobSteps } from "../steps/job-steps.ts";
import { isLackOfSteps } from "../steps/step-log.ts";
import type { Isolation } from "./isolation.ts";
import type { JobOutput, Written } from "./job-output.ts";
import type { Leases } from "./leases.ts";
import type { Outcomes } from "./outcomes.ts";
import type { Snoozes } from "./snoozes.ts";
import type { QueueHandler } from "./work-options.ts";

/** A handler that has timed out keeps its lease for one more term, within these bounds. `pico queue work` kills a command sooner. */
const HOLD_MS_MIN = 10_000;
const HOLD_MS_MAX = 60_000;
/** A result keeps its slot this long. Most are stored sooner, and their acknowledgements then share a request with the next receive. */
const RESULT_SLOT_MS = 100;
/** The worker receives nothing while this many finished jobs wait for the server, or while they have this size with their results. */
const WAITING_JOBS_MAX = 1000;
const WAITING_BYTES_MAX = 64 * MIB;

export interface AttemptsDeps {
  readonly clock: ClientClock;
  readonly handler: QueueHandler;
  readonly timeoutMs: number | undefined;
  readonly leases: Leases;
  readonly outcomes: Outcomes;
  readonly snoozes: Snoozes;
  readonly isolation: Isolation;
  readonly tracer: AttemptTracer;
  readonly openOutput: (message: QueueMessage) => JobOutput;
  readonly openSteps: (message: QueueMessage) => JobSteps;
  readonly isStopped: () => boolean;
  /** Ends the worker with this error. */
  readonly onFatal: (error: unknown) => void;
  /** Called once for each call of `run`. */
  readonly freeSlot: () => void;
  /** Called when a delivery has its outcome. */
  readonly onChange: () => void;
  readonly onError: (error: unknown, message: QueueMessage) => void;
}

export class Attempts {
  /** The results that have given up their slots, by the references of their jobs. */
  readonly #waitingResults = new Map<string, Promise<Written>>();
  #waitingBytes = 0;

  constructor(private readonly deps: AttemptsDeps) {}

  get isBacklogged(): boolean {
    return this.#waitingResults.size + this.deps.snoozes.count >= WAITING_JOBS_MAX || this.#waitingBytes >= WAITING_BYTES_MAX;
  }

  /** Settles a delivery without running it, if an earlier attempt has succeeded in this worker. Returns false if none has. */
  settleRepeat(message: QueueMessage): boolean {
    const { leases, outcomes, onChange } = this.deps;
    if (leases.hasSucceeded(message)) {
      this.#acknowledge(message);
      return true;
    }
    const writing = this.#waitingResults.get(message.ref);
    if (writing === undefined) return false;
    leases.endHandler(message);
    void writing.then(({ status }) => {
      if (status === "stale") {
        leases.finish(message, false);
        outcomes.release(message.receipt);
      } else this.#acknowledge(message);
      onChange();
    });
    return true;
  }

  /** Call it with a slot, for a message that has entered the isolation. It never rejects. */
  async run(message: QueueMessage): Promise<void> {
    const { clock, timeoutMs, isolation, tracer, onChange } = this.deps;
    const output = message.hasOutput ? this.deps.openOutput(message) : null;
    let running: unknown;
    const runHandler = (): unknown => {
      running = this.#callHandler(message);
      return running;
    };
    const attempt = async (): Promise<unknown> => {
      if (timeoutMs === undefined) runHandler();
      else if (!(await endsWithin(clock, timeoutMs, runHandler))) throw timeOut(message, timeoutMs);
      const result = await running;
      if (QueueMessage.isInterrupted(message)) throw message.signal.reason;
      return result;
    };
    try {
      if (output !== null && (await this.#begin(message, output)) === "finished") this.#succeed(message);
      else {
        const result = await tracer.trace(message, attempt);
        if (output === null) this.#succeed(message);
        else await this.#succeedWith(result, message, output);
      }
    } catch (error) {
      await this.#fail(error, message, output, running);
    }
    output?.close();
    isolation.leave(message);
    onChange();
  }

  #callHandler(message: QueueMessage): Promise<unknown> {
    let steps: JobSteps | undefined;
    QueueMessage.allowSteps(message, () => {
      steps ??= this.deps.openSteps(message);
      return steps;
    });
    const handling = Promise.resolve(this.deps.handler(message));
    const finish = (): Promise<unknown> => steps?.finish(handling) ?? handling;
    return handling.then((result) => (steps === undefined ? result : finish()), finish);
  }

  /** Returns `finished` if an earlier delivery has stored a result. Only a later one waits to learn that. */
  async #begin(message: QueueMessage, output: JobOutput): Promise<"running" | "finished"> {
    message.report = acceptingSignal(1, (value, options) => output.report(value, options));
    if (message.attempt === 1 && !message.isRedelivered) {
      output.startSoon();
      return "running";
    }
    const status = await output.startAndWait();
    if (status === "stale") throw message.signal.reason;
    return status;
  }

  #succeed(message: QueueMessage): void {
    this.#acknowledge(message);
    this.deps.freeSlot();
  }

  async #succeedWith(result: unknown, message: QueueMessage, output: JobOutput): Promise<void> {
    const { clock, leases, freeSlot } = this.deps;
    leases.endHandler(message);
    const writing = output.finish(result);
    // If other results wait, this one will too.
    const isPrompt = this.#waitingResults.size === 0 && (await endsWithin(clock, RESULT_SLOT_MS, () => writing));
    if (!isPrompt) await this.#waitWithoutSlot(message, writing, output.unwrittenBytes + (message.body?.length ?? 0));
    this.#settleResult(message, await writing);
    if (isPrompt) freeSlot();
  }

  async #waitWithoutSlot(message: QueueMessage, writing: Promise<Written>, bytes: number): Promise<void> {
    this.#waitingResults.set(message.ref, writing);
    this.#waitingBytes += bytes;
    this.deps.freeSlot();
    await writing;
    this.#waitingResults.delete(message.ref);
    this.#waitingBytes -= bytes;
  }

  #settleResult(message: QueueMessage, written: Written): void {
    const { leases, outcomes } = this.deps;
    if (written.status === "stale") {
      leases.finish(message, false);
      outcomes.retry(message.receipt, "the lease was lost before the result was stored");
    } else this.#acknowledge(message);
  }

  #acknowledge(message: QueueMessage): void {
    this.deps.leases.finish(message, true);
    this.deps.outcomes.ack(message.receipt);
  }

  /** `running` is the handler's promise, which is still pending after a timeout. */
  async #fail(error: unknown, message: QueueMessage, output: JobOutput | null, running: unknown): Promise<void> {
    const { leases, outcomes, snoozes, isolation, freeSlot, onError } = this.deps;
    const isSnooze = error instanceof SnoozeError;
    // The server is too old for steps. No job can run, and none must use up its attempts for that.
    const lacksSteps = isLackOfSteps(error);
    if (lacksSteps) this.deps.onFatal(error);
    // A handler that ends because its job was cancelled has not failed.
    else if (!isSnooze && !leases.isRemoved(message)) onError(error, message);
    isolation.leave(message);
    freeSlot();
    if (message.isOrdered || message.holdsKey || message.holdsSlot) await this.#hold(message, running);
    if (output !== null) {
      leases.endHandler(message);
      // The readers of the output see each failed attempt, and the server takes no reports after its outcome.
      if (!isSnooze) output.start();
      await output.flush();
    }
    leases.finish(message, false);
    if (isSnooze) snoozes.add(message, error.delayMs);
    else if (lacksSteps) outcomes.release(message.receipt);
    else if (error instanceof PermanentError) outcomes.reject(message.receipt, errorReport(error));
    else outcomes.retry(message.receipt, errorReport(error), error instanceof RetryLaterError ? error.delayMs : undefined);
  }

  /**
   * Waits for a handler that has timed out. A limit on a key holds for as long as it runs, unless the job is cancelled or the worker
   * stops. Any other hold is bounded, so that a handler that never returns cannot block an ordered key or the whole queue permanently.
   */
  async #hold(message: QueueMessage, running: unknown): Promise<void> {
    const { clock, leases, isStopped, onError } = this.deps;
    const termMs = Math.min(Math.max(message.leaseMs, HOLD_MS_MIN), HOLD_MS_MAX);
    for (let terms = 1; !(await endsWithin(clock, termMs, () => running)); terms++) {
      if (!message.holdsKey || leases.isRefused(message) || isStopped()) return;
      if (terms > 1) continue;
      const remedy = "make it obey message.signal; to free the key now, cancel the job or restart the worker";
      onError(new JobWarning(`the handler still runs ${termMs} ms after its timeout, and keeps its key until it ends; ${remedy}`), message);
    }
  }
}

function timeOut(message: QueueMessage, timeoutMs: number): Error {
  const error = errorWithoutStack(`the handler timed out after ${timeoutMs} ms`);
  QueueMessage.abort(message, error);
  return error;
}
