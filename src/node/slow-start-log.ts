/** Logs what a slow start is waiting for: after three seconds, and then at doubling intervals of up to a minute. */
import { type Clock, sleep } from "../lib/clock.ts";
import type { Logger } from "../lib/telemetry/log.ts";

const INTERVAL_MS_MIN = 3000;
const INTERVAL_MS_MAX = 60_000;

/** Resolves once `ended` aborts. */
export async function logSlowStart(clock: Clock, log: Logger, waitingFor: () => string, ended: AbortSignal): Promise<void> {
  const startedMs = clock.monotonicMs();
  for (let intervalMs = INTERVAL_MS_MIN; ; intervalMs = Math.min(2 * intervalMs, INTERVAL_MS_MAX)) {
    await sleep(clock, intervalMs, ended);
    if (ended.aborted) return;
    log.info("the node is still starting", { waitingFor: waitingFor(), elapsedMs: Math.round(clock.monotonicMs() - startedMs) });
  }
}
