/**
 * Retries a worker's requests for as long as an outage lasts, and reports each outage once. A worker has two of these: one for receiving
 * and settling jobs, and one for their output and steps.
 */

import { isStreamError, type StreamError, type StreamErrorCode } from "../../core/errors/stream-error.ts";
import type { RetryOptions } from "../../core/retry.ts";
import type { Transport } from "../../http/transport.ts";
import { type RetriedWrite, SharedRetries } from "./shared-retries.ts";
import type { StopLimit } from "./stop-limit.ts";

/** The errors that a retry cannot fix. Any other error may be temporary, so the worker does not give up a result or a step for it. */
const REJECTIONS: readonly StreamErrorCode[] = [
  "bad_request",
  "schema_violation",
  "permission_denied",
  "not_found",
  "gone",
  "conflict",
  "closed",
  "method_not_allowed",
  "payload_too_large",
];

/**
 * The errors for a response that did not come from PicoMQ. Before any request has succeeded, they suggest a wrong URL, and are not retried.
 * After that they probably come from a gateway during an outage.
 */
const NON_PICO_RESPONSES: readonly StreamErrorCode[] = ["request_failed", "malformed_answer"];

export interface OutageRetrierDeps {
  readonly transport: Transport;
  readonly retry: RetryOptions;
  readonly stop: StopLimit;
  /** An outage is reported once it has lasted this long. */
  readonly reportAfterMs: number;
  /** Whether to also retry errors that are not marked as retryable but may be temporary: a 500, and `NON_PICO_RESPONSES`. */
  readonly retriesUnexplainedErrors: boolean;
  readonly onOutage: (error: StreamError) => void;
}

export class OutageRetrier {
  /** Whether the current outage has been reported. The next success resets it. */
  #isReported = false;
  #successCount = 0;
  readonly #shared: SharedRetries;

  constructor(private readonly deps: OutageRetrierDeps) {
    // Each write applies the limits and calls `onPause` itself.
    const pauses = { ...deps.retry, attemptsMax: Number.POSITIVE_INFINITY, totalMs: Number.POSITIVE_INFINITY, onPause: () => {} };
    this.#shared = new SharedRetries(() => deps.transport.budget(pauses));
  }

  /** Retries `attempt` until it succeeds. Throws its last error at the retry limits, or at that of a worker that is stopping. */
  repeat<T>(attempt: () => Promise<T>): Promise<T> {
    return this.#repeat(attempt, null, undefined);
  }

  /** Like `repeat`, for the output or the steps of a job in this queue. Such requests share their retries (`shared-retries.ts`). */
  repeatInTurn<T>(queue: string, attempt: () => Promise<T>, signal?: AbortSignal): Promise<T> {
    return this.#repeat(attempt, queue, signal);
  }

  async #repeat<T>(attempt: () => Promise<T>, queue: string | null, signal: AbortSignal | undefined): Promise<T> {
    const { transport, retry, reportAfterMs, onOutage } = this.deps;
    const budget = transport.budget(retry);
    let firstFailureMs: number | null = null;
    let write: RetriedWrite | null = null;
    try {
      for (;;) {
        try {
          const result = await attempt();
          this.noteSuccess();
          return result;
        } catch (error) {
          const nowMs = transport.seams.clock.monotonicMs();
          firstFailureMs ??= nowMs;
          if (this.deps.stop.givesUp(firstFailureMs)) throw error;
          if (queue !== null && isStreamError(error) && error.isRetryable) {
            write ??= { queue, signal, isOutOfTime: () => this.#isOutOfTime(nowMs) };
            this.#shared.noteFailure(write, error);
          }
          const successCount = this.#successCount;
          await budget.again(this.#retryableIfUnexplained(error), signal);
          // If another request has succeeded during the pause, this error is from an outage that is over.
          const isOver = this.#successCount > successCount;
          if (!isOver && !this.#isReported && nowMs - firstFailureMs >= reportAfterMs) {
            this.#isReported = true;
            if (isStreamError(error)) onOutage(error);
          }
          if (write !== null && !(await this.#shared.waitForTurn(write))) throw error;
        }
      }
    } finally {
      if (write !== null) this.#shared.remove(write);
    }
  }

  /** Ends the current outage. Call it if a request that did not go through `repeat` has succeeded. */
  noteSuccess(): void {
    this.#isReported = false;
    this.#successCount += 1;
  }

  #isOutOfTime(firstFailureMs: number): boolean {
    const { totalMs = Number.POSITIVE_INFINITY } = this.deps.retry;
    return this.deps.stop.givesUp(firstFailureMs) || this.deps.transport.seams.clock.monotonicMs() > firstFailureMs + totalMs;
  }

  #retryableIfUnexplained(error: unknown): unknown {
    if (!this.deps.retriesUnexplainedErrors || !isStreamError(error)) return error;
    const mayBeTemporary = error.code === "internal" || (this.#successCount > 0 && NON_PICO_RESPONSES.includes(error.code));
    return mayBeTemporary ? error.with({}, { isRetryable: true }) : error;
  }

  /** Like `repeat`, for a request that a stopping worker does not need, such as a poll. If it fails after the stop, this returns null. */
  repeatUntilStop<T>(attempt: () => Promise<T>): Promise<T | null> {
    return this.repeat(() => attempt().catch((error: unknown) => (this.deps.stop.isStopped ? null : Promise.reject(error))));
  }
}

/** Whether the server has rejected the request for a reason that no retry can change. */
export function isRejection(error: unknown): boolean {
  return isStreamError(error) && REJECTIONS.includes(error.code) && !error.isRetryable;
}
