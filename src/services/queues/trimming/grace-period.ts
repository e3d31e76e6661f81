import type { Clock } from "../../../lib/clock.ts";
import type { Hold } from "./reader-lag-format.ts";
import { isOverdue } from "./reader-lag-rules.ts";

const LAST_HOUR_MS = 3_600_000;

export class LastHour {
  /** By the `sinceMs` of each overdue hold, the monotonic time at which its last hour ends. */
  #ends = new Map<number, number>();

  constructor(private readonly clock: Clock) {}

  /** Starts the hour of each hold that has become overdue. Returns the latest `sinceMs` whose hour has ended, or -Infinity. */
  update(holds: readonly Hold[], nowMs: number): number {
    const monotonicMs = this.clock.monotonicMs();
    const overdue = holds.filter((hold) => isOverdue(hold, nowMs));
    this.#ends = new Map(overdue.map(({ sinceMs }) => [sinceMs, this.#ends.get(sinceMs) ?? monotonicMs + LAST_HOUR_MS]));
    const ended = [...this.#ends].filter(([, endMs]) => endMs <= monotonicMs);
    return ended.reduce((latestMs, [sinceMs]) => Math.max(latestMs, sinceMs), Number.NEGATIVE_INFINITY);
  }
}
