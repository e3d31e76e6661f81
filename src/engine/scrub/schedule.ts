/** Schedules scrubs on the lease holder: one shortly after startup and then one per interval. In between it only reads the clock. */

import { SCRUB_AGE_SECONDS_DEFAULT } from "../../domain/limits.ts";
import type { Clock } from "../../lib/clock.ts";
import type { ScrubRequest } from "./report.ts";
import type { Scrubber } from "./scrubber.ts";

/** The delays before the first scrub and after a failed one, if they are shorter than the interval. */
export const SCRUB_FIRST_MS = 3600_000;
export const SCRUB_RETRY_AFTER_MS = 3600_000;

export interface ScrubScheduleOptions {
  readonly scrubber: Pick<Scrubber, "start">;
  /** The interval between scrubs. 0 disables scheduled scrubs. */
  readonly intervalMs: number;
  readonly isLeaseHeld: () => boolean;
  readonly clock: Pick<Clock, "monotonicMs">;
}

export interface ScrubDueState {
  readonly intervalMs: number;
  readonly isLeaseHeld: boolean;
  /** The monotonic times at which this node and its last scheduled scrub started. */
  readonly startedMs: number;
  readonly lastMs: number | null;
  /** Whether the last scheduled scrub failed to complete. */
  readonly hasFailed: boolean;
  readonly nowMs: number;
}

/** A scheduled scrub only reports problems and deletes nothing. */
const SCHEDULED: ScrubRequest = { verifies: false, deletesOrphans: false, minAgeMs: SCRUB_AGE_SECONDS_DEFAULT * 1000, by: "schedule" };

export class ScrubSchedule {
  readonly #options: ScrubScheduleOptions;
  #startedMs: number | null = null;
  #lastMs: number | null = null;
  #hasFailed = false;

  constructor(options: ScrubScheduleOptions) {
    this.#options = options;
  }

  /** Starts a scrub in the background if one is due. The first call counts as the node's start time. */
  poll(): void {
    const { scrubber, intervalMs, isLeaseHeld, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    this.#startedMs ??= nowMs;
    const due = {
      intervalMs,
      isLeaseHeld: isLeaseHeld(),
      startedMs: this.#startedMs,
      lastMs: this.#lastMs,
      hasFailed: this.#hasFailed,
      nowMs,
    };
    // If a scrub is already running, including an operator's, `start` returns null and the next poll tries again.
    const running = isScrubDue(due) ? scrubber.start(SCHEDULED) : null;
    if (running === null) return;
    this.#lastMs = nowMs;
    this.#hasFailed = false;
    void running.then((run) => {
      this.#hasFailed = run.error !== null;
    });
  }
}

export function isScrubDue({ intervalMs, isLeaseHeld, startedMs, lastMs, hasFailed, nowMs }: ScrubDueState): boolean {
  if (intervalMs === 0 || !isLeaseHeld) return false;
  if (lastMs === null) return nowMs - startedMs >= Math.min(intervalMs, SCRUB_FIRST_MS);
  return nowMs - lastMs >= (hasFailed ? Math.min(intervalMs, SCRUB_RETRY_AFTER_MS) : intervalMs);
}
