/**
 * Spaces out a busy member's reads at the tail. Each unit has its own request, which returns as soon as there is one record. Without a
 * pause, the same load would cost the nodes more reads with every split.
 */

const WINDOW_MS = 1000;
/** A member that gets fewer records in a window never pauses. */
const BUSY_RECORDS_MIN = 2000;
/** All units together are then read about 200 times a second. */
const INTERVAL_MS_PER_UNIT = 5;
const INTERVAL_MS_MAX = 50;

export class PollPace {
  #windowStartMs = Number.NEGATIVE_INFINITY;
  #recordCount = 0;
  #busyUntilMs = Number.NEGATIVE_INFINITY;

  noteRecords(count: number, nowMs: number): void {
    if (nowMs - this.#windowStartMs >= WINDOW_MS) {
      this.#windowStartMs = nowMs;
      this.#recordCount = 0;
    }
    this.#recordCount += count;
    if (this.#recordCount >= BUSY_RECORDS_MIN) this.#busyUntilMs = this.#windowStartMs + 2 * WINDOW_MS;
  }

  /** The minimum time between the starts of two reads of one unit. */
  intervalMs(unitCount: number, nowMs: number): number {
    return nowMs < this.#busyUntilMs ? Math.min(INTERVAL_MS_MAX, INTERVAL_MS_PER_UNIT * (unitCount - 1)) : 0;
  }
}
