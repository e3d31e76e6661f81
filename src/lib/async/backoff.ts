/**
 * Exponential backoff with jitter. The delay doubles from `minMs` to `maxMs`, and half of it is random, so that callers that
 * failed together do not retry together.
 */

/** The subset of `Random` that backoff needs, which is all that the client library has. */
export interface JitterSource {
  /** Uniform in [0, 1). */
  fraction(): number;
}

/** Returns the delay before retry number `attempt` (1-based): 50 to 100% of `minMs * 2^(attempt - 1)`, capped at `maxMs`. */
export function backoffMs(random: JitterSource, attempt: number, minMs: number, maxMs: number): number {
  const ceilingMs = Math.min(maxMs, minMs * 2 ** Math.min(attempt - 1, 30));
  return ceilingMs * (0.5 + random.fraction() / 2);
}
