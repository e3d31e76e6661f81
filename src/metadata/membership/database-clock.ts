/**
 * An estimate of the database's clock between its answers: what they said, plus the monotonic time since. Each answer
 * says between which two offsets the clocks were while it was under way; the estimate moves no further than into that
 * range, so that one that was long under way, as behind a pause of the process, spoils nothing. A database clock that
 * steps against the monotonic one cannot be trusted for a while, and expiry pauses (FAULTS C1).
 */
import type { Clock } from "../../lib/clock.ts";
import { DATABASE_CLOCK_JUMP_MS } from "../../lib/limits.ts";

/** How long expiry pauses after the database's clock has jumped. */
export const DATABASE_CLOCK_STEADY_MS = 60_000;

interface Sample {
  /** Database time minus monotonic time. */
  readonly offsetMs: number;
  /** How far the offset may be off. */
  readonly doubtMs: number;
  readonly atMonotonicMs: number;
}

export class DatabaseClock {
  readonly #clock: Clock;
  #sample: Sample | null = null;
  #unsteadyUntilMs = 0;
  #steppedAtMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Takes in the time that an answer carried; `sentMs` is the monotonic time just before its call. */
  observe(databaseMs: number, sentMs: number): void {
    const nowMs = this.#clock.monotonicMs();
    const lowestMs = databaseMs - nowMs;
    const highestMs = Math.max(lowestMs, databaseMs - sentMs);
    const rangeMs = highestMs - lowestMs;
    const before = this.#sample;
    if (before === null) {
      this.#sample = { offsetMs: lowestMs + rangeMs / 2, doubtMs: rangeMs / 2, atMonotonicMs: nowMs };
      return;
    }
    const offsetMs = Math.min(Math.max(before.offsetMs, lowestMs), highestMs);
    if (Math.abs(offsetMs - before.offsetMs) > DATABASE_CLOCK_JUMP_MS + before.doubtMs) {
      this.#unsteadyUntilMs = nowMs + DATABASE_CLOCK_STEADY_MS;
      this.#steppedAtMs = Math.floor(offsetMs + nowMs);
    }
    const doubtMs = offsetMs === before.offsetMs ? Math.min(before.doubtMs, rangeMs) : rangeMs;
    this.#sample = { offsetMs, doubtMs, atMonotonicMs: nowMs };
  }

  /** Whole milliseconds since 1970. The node's own wall clock before the first answer. */
  nowMs(): number {
    if (this.#sample === null) return this.#clock.nowMs();
    return Math.floor(this.#sample.offsetMs + this.#clock.monotonicMs());
  }

  /** The database's time, by its clock as it went on, when its last step was seen; 0: none was. */
  get steppedAtMs(): number {
    return this.#steppedAtMs;
  }

  /** False before the first answer, long after the last one, and for a while after a step. */
  get isSteady(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#sample === null || nowMs - this.#sample.atMonotonicMs > DATABASE_CLOCK_STEADY_MS) return false;
    return nowMs >= this.#unsteadyUntilMs;
  }
}
