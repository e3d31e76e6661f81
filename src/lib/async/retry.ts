/** The retry loop: repeats a call with exponential backoff until it succeeds, fails permanently or is stopped. */
import { type Clock, sleep } from "../clock.ts";
import { unavailable } from "../errors.ts";
import { backoffMs, type JitterSource } from "./backoff.ts";

export interface RetryPolicy {
  readonly clock: Clock;
  readonly random: JitterSource;
  /** The first and the longest delay. */
  readonly delayMs: readonly [min: number, max: number];
  /** Other errors are rethrown. */
  readonly isRetryable: (error: unknown) => boolean;
  /** After this many attempts the last error is rethrown. @default no limit */
  readonly attemptsMax?: number;
  /** Aborting it ends the current delay, and prevents further attempts. */
  readonly signal?: AbortSignal | undefined;
  /** The error to throw once `signal` has aborted. @default `unavailable` */
  readonly stoppedError?: (lastError: unknown) => unknown;
  /** Runs before each delay. */
  readonly onRetry?: (error: unknown, attempt: number) => void | Promise<void>;
}

export async function retry<Result>(policy: RetryPolicy, call: () => Promise<Result>): Promise<Result> {
  const { clock, random, delayMs, isRetryable, attemptsMax = Number.POSITIVE_INFINITY, signal, onRetry } = policy;
  const { stoppedError = (cause) => unavailable("the node is stopping", { cause }) } = policy;
  for (let attempt = 1; ; attempt++) {
    try {
      return await call();
    } catch (error) {
      if (!isRetryable(error) || attempt >= attemptsMax) throw error;
      if (!signal?.aborted) {
        await onRetry?.(error, attempt);
        await sleep(clock, backoffMs(random, attempt, ...delayMs), signal);
      }
      if (signal?.aborted) throw stoppedError(error);
    }
  }
}
