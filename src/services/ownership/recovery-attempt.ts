/**
 * A progress-based timeout for one attempt to recover another node.
 *
 * Known limit: a recovery is aborted if listing the WAL takes more than 60 s, which means several hundred thousand segments above
 * the fenced position.
 */
import type { Clock } from "../../lib/clock.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";

/** A recovery attempt that makes no progress for this long is aborted. */
export const RECOVERY_ATTEMPT_MS = 7 * 60_000;

/**
 * Runs `work` with a signal that aborts if `attempt` or `stopping` aborts, or if the work reports no progress for too long. The
 * signal also aborts when the work finishes, to cancel any reads still in flight.
 */
export async function withProgressTimeout<T>(
  clock: Clock,
  stopping: AbortSignal,
  attempt: AbortController,
  work: (attempt: { readonly signal: AbortSignal; readonly onProgress: () => void }) => Promise<T>,
): Promise<T> {
  const message = `recovery timed out: no part of the write-ahead log was read or uploaded for ${RECOVERY_ATTEMPT_MS / 1000} s`;
  const timeOut = () => attempt.abort(new PicoError("unavailable", message, { retryAfterSeconds: 1 }));
  let timer = clock.schedule(RECOVERY_ATTEMPT_MS, timeOut);
  const onProgress = () => {
    if (attempt.signal.aborted) return;
    timer.cancel();
    timer = clock.schedule(RECOVERY_ATTEMPT_MS, timeOut);
  };
  const end = () => attempt.abort();
  stopping.addEventListener("abort", end, { once: true });
  try {
    return await work({ signal: attempt.signal, onProgress });
  } catch (error) {
    const { reason } = attempt.signal;
    // The work reports any abort as a node shutdown, so substitute the real reason.
    throw isPicoError(reason) && isPicoError(error, "unavailable") ? reason : error;
  } finally {
    stopping.removeEventListener("abort", end);
    attempt.abort();
    timer.cancel();
  }
}
