/** A reading of both clocks. Neither clock alone bounds how long a node may have been paused. */
import type { Clock } from "./clock.ts";

/** Taken just before a request that shows this node is alive, or confirms that it is not fenced. */
export interface ClockReading {
  readonly monotonicMs: number;
  readonly wallMs: number;
}

/** Stands for a request that has not been sent yet. Older than any real reading. */
export const NEVER_SENT: ClockReading = { monotonicMs: Number.NEGATIVE_INFINITY, wallMs: Number.NEGATIVE_INFINITY };

export function readClocks(clock: Clock): ClockReading {
  return { monotonicMs: clock.monotonicMs(), wallMs: clock.nowMs() };
}

/** Whether both clocks agree that `reading` was not taken before `since`. */
export function isTakenSince(reading: ClockReading, since: ClockReading): boolean {
  return reading.monotonicMs >= since.monotonicMs && reading.wallMs >= since.wallMs;
}

/**
 * Returns the elapsed time on whichever clock advanced more. The monotonic clock may stop while the machine sleeps, and the
 * wall clock may be set back.
 */
export function ageMs(reading: ClockReading, clock: Clock): number {
  return Math.max(clock.monotonicMs() - reading.monotonicMs, clock.nowMs() - reading.wallMs);
}
