/** Waits out the limits of a token. A request that a limit rejects has had no effect, so it is safe to send again whatever it does. */

import { pause } from "../core/environment.ts";
import { StreamError } from "../core/errors/stream-error.ts";
import type { RetryDeps, RetryOptions } from "../core/retry.ts";

/** Spreads the clients of one token. Much more would waste its rate, because a token saves up only one second. */
const JITTER_MS = 100;
/** A request that backs off pauses for this share of the time that it has waited, up to the bound. */
const BACKOFF_SHARE = 1 / 3;
const BACKOFF_MS_MAX = 5000;

export async function waitingForLimits<T>(
  deps: RetryDeps & { readonly retry: RetryOptions },
  signal: AbortSignal | undefined,
  send: () => Promise<T>,
  backsOff = false,
): Promise<T> {
  const { retry, seams } = deps;
  for (let failures = 1, waitedMs = 0; ; failures++) {
    try {
      return await send();
    } catch (error) {
      if (!(error instanceof StreamError) || error.facts.limit === undefined) throw error;
      const backoffMs = backsOff ? Math.min(Math.floor(waitedMs * BACKOFF_SHARE), BACKOFF_MS_MAX) : 0;
      const pauseMs = Math.max(error.facts.retryAfterMs ?? 0, backoffMs) + Math.floor(seams.random.fraction() * JITTER_MS);
      waitedMs += pauseMs;
      if (waitedMs > (retry.limitWaitMsMax ?? Number.POSITIVE_INFINITY)) throw error.with({}, { isRetryable: false });
      retry.onLimit?.({ error, failures, pauseMs });
      await pause(seams.clock, pauseMs, signal).catch((reason: unknown) => {
        throw deps.explainAbort(reason, signal, false);
      });
    }
  }
}
