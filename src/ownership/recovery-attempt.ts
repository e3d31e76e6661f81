/** One try of recovering another node, which may take as long as it gets on. */
import type { Clock } from "../lib/clock.ts";
import { isPicoError, PicoError } from "../lib/errors.ts";
import { RECOVERY_ATTEMPT_MS } from "./limits.ts";

/**
 * Runs `work`, whose signal aborts with `attempt`, with `stopping`, once the work has not said for long that it got on, and behind its end:
 * reads may still be under way then.
 */
export async function whileGettingOn<T>(
  clock: Clock,
  stopping: AbortSignal,
  attempt: AbortController,
  work: (attempt: { readonly signal: AbortSignal; readonly onProgress: () => void }) => Promise<T>,
): Promise<T> {
  const why = `nothing more of its write-ahead log was read or uploaded for ${RECOVERY_ATTEMPT_MS / 1000} s`;
  const giveUp = () => attempt.abort(new PicoError("unavailable", why, { retryAfterSeconds: 1 }));
  let timer = clock.schedule(RECOVERY_ATTEMPT_MS, giveUp);
  const onProgress = () => {
    if (attempt.signal.aborted) return;
    timer.cancel();
    timer = clock.schedule(RECOVERY_ATTEMPT_MS, giveUp);
  };
  const end = () => attempt.abort();
  stopping.addEventListener("abort", end, { once: true });
  try {
    return await work({ signal: attempt.signal, onProgress });
  } catch (error) {
    const { reason } = attempt.signal;
    // The work knows only that it is to end, and takes that for the end of the node.
    throw isPicoError(reason) && isPicoError(error, "unavailable") ? reason : error;
  } finally {
    stopping.removeEventListener("abort", end);
    attempt.abort();
    timer.cancel();
  }
}
