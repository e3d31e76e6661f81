/** By default, SDKs give up within a second or two, which is shorter than a failover. So the listener does the waiting for them. */

import { isMemoryFull } from "../../domain/memory/growth-gate.ts";
import { isDiskFull } from "../../io/disk/disk-space.ts";
import { type Clock, sleep } from "../../lib/clock.ts";
import { isPicoError } from "../../lib/errors.ts";
import { isTransientError } from "../../lib/transient-error.ts";
import type { RequestHolds } from "../../services/ownership/request-holds.ts";
import { toRejection } from "../../wire/error-table.ts";

/** Long enough for a failover, and shorter than the 30 s after which some SDKs stop waiting for a response. */
export const OUTAGE_MS_MAX = 20_000;
const PAUSE_MS_MIN = 25;
const PAUSE_MS_MAX = 400;

interface OutageDeps {
  readonly clock: Clock;
  readonly holds: Pick<RequestHolds, "begin">;
  readonly stopping: AbortSignal;
}

/**
 * Repeats `run` while it fails in a way that a retry may cure. That includes an unknown outcome, so a send may be stored twice, as it may
 * in SQS. With `isAtMostOnce`, only an attempt that has had no effect is repeated.
 */
export async function rideOutOutage<Result>(
  { clock, holds, stopping }: OutageDeps,
  run: () => Promise<Result>,
  isWanted: () => boolean = () => true,
  { isAtMostOnce = false } = {},
): Promise<Result> {
  const giveUpAtMs = clock.monotonicMs() + OUTAGE_MS_MAX;
  const hold = holds.begin();
  for (let pauseMs = PAUSE_MS_MIN; ; pauseMs = Math.min(2 * pauseMs, PAUSE_MS_MAX)) {
    try {
      return await run();
    } catch (error) {
      if (isDiskFull(error) || isMemoryFull(error) || (isAtMostOnce && toRejection(error).status !== 503)) throw error;
      if (!(isTransientError(error) || isPicoError(error, "durability")) || clock.monotonicMs() >= giveUpAtMs) throw error;
      // Unlike a pause, a hold ends with the failover.
      if (!(await hold.briefly(error))) await sleep(clock, pauseMs, stopping);
      if (stopping.aborted || !isWanted()) throw error;
    }
  }
}
