/**
 * Exponential backoff with jitter. The delay doubles from `minMs` to `maxMs`, and half of it is random, so that callers that
 * failed together do not retry together.
 */

/** Takes a millisecond beyond any cap, and keeps the factor finite, so that a delay of 0 stays 0. */
const DOUBLINGS_MAX = 40;

/** The subset of `Random` that backoff needs, which is all that the client library has. */
export interface JitterSource {
  /** Uniform in [0, 1). */
  fraction(): number;
}

/** Returns the delay before retry number `attempt` (1-based), without jitter: `minMs * 2^(attempt - 1)`, capped at `maxMs`. */
export function exponentialDelayMs(attempt: number, minMs: number, maxMs: number): number {
  return Math.min(maxMs, minMs * 2 ** Math.min(attempt - 1, DOUBLINGS_MAX));
}

/** Returns 50 to 100% of `exponentialDelayMs`. */
export function backoffMs(random: JitterSource, attempt: number, minMs: number, maxMs: number): number {
  return exponentialDelayMs(attempt, minMs, maxMs) * (0.5 + random.fraction() / 2);
}
