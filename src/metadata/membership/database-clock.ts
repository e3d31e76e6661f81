/**
 * Estimates the database clock between readings, as an offset from the monotonic clock.
 *
 * Each reading bounds the offset to a range as wide as the query's round trip. The estimate moves only as far as needed to fall
 * within that range, so a slow reading (after a process pause, for example) does not degrade it. If the database clock jumps
 * relative to the monotonic clock, it is considered unsteady for a while and expiry pauses.
 */

import { DATABASE_CLOCK_JUMP_MS } from "../../domain/limits.ts";
import type { Clock } from "../../lib/clock.ts";

/** How long expiry pauses after the database's clock has jumped. */
export const DATABASE_CLOCK_STEADY_MS = 60_000;

/** The number of forward jumps that are remembered separately. */
const JUMPS_MAX = 64;

interface ForwardJump {
  readonly atMonotonicMs: number;
  readonly byMs: number;
}

interface Sample {
  /** Database time minus monotonic time. */
  readonly offsetMs: number;
  /** Error bound of the offset. */
  readonly uncertaintyMs: number;
  readonly atMonotonicMs: number;
}

export class DatabaseClock {
  readonly #clock: Clock;
  #sample: Sample | null = null;
  #unsteadyUntilMs = 0;
  #steppedAtMs = 0;
  /** Oldest first. */
  #jumps: readonly ForwardJump[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Records a reading of the database clock. `sentMs` is the monotonic time just before the query. */
  observe(databaseMs: number, sentMs: number): void {
    const nowMs = this.#clock.monotonicMs();
    const lowestMs = databaseMs - nowMs;
    const highestMs = Math.max(lowestMs, databaseMs - sentMs);
    const rangeMs = highestMs - lowestMs;
    const before = this.#sample;
    if (before === null) {
      this.#sample = { offsetMs: lowestMs + rangeMs / 2, uncertaintyMs: rangeMs / 2, atMonotonicMs: nowMs };
      return;
    }
    const offsetMs = Math.min(Math.max(before.offsetMs, lowestMs), highestMs);
    if (Math.abs(offsetMs - before.offsetMs) > DATABASE_CLOCK_JUMP_MS + before.uncertaintyMs) {
      this.#unsteadyUntilMs = nowMs + DATABASE_CLOCK_STEADY_MS;
      this.#steppedAtMs = Math.floor(offsetMs + nowMs);
      if (offsetMs > before.offsetMs) this.#noteJump({ atMonotonicMs: nowMs, byMs: offsetMs - before.offsetMs });
    }
    const uncertaintyMs = offsetMs === before.offsetMs ? Math.min(before.uncertaintyMs, rangeMs) : rangeMs;
    this.#sample = { offsetMs, uncertaintyMs, atMonotonicMs: nowMs };
  }

  /** Whole milliseconds since the Unix epoch. Falls back to the local wall clock before the first reading. */
  nowMs(): number {
    if (this.#sample === null) return this.#clock.nowMs();
    return Math.floor(this.#sample.offsetMs + this.#clock.monotonicMs());
  }

  /**
   * Returns a database time such that every earlier timestamp was taken at least `ageMs` ago. Time that the clock skipped by
   * jumping forward does not count. A jump is considered for a little longer than `ageMs`, as other nodes may notice it later.
   */
  timeAgoMs(ageMs: number): number {
    const sinceMs = this.#clock.monotonicMs() - ageMs - DATABASE_CLOCK_STEADY_MS;
    let skippedMs = 0;
    for (const { atMonotonicMs, byMs } of this.#jumps) if (atMonotonicMs >= sinceMs) skippedMs += byMs;
    return Math.max(0, Math.floor(this.nowMs() - ageMs - skippedMs));
  }

  /** At the limit, the oldest jump is added to the next one, which can only make timestamps seem younger. */
  #noteJump(jump: ForwardJump): void {
    const [oldest, next, ...others] = this.#jumps;
    const isFull = this.#jumps.length >= JUMPS_MAX && oldest !== undefined && next !== undefined;
    this.#jumps = isFull ? [{ ...next, byMs: oldest.byMs + next.byMs }, ...others, jump] : [...this.#jumps, jump];
  }

  /** Database time just after the last detected jump, or 0 if there was none. */
  get steppedAtMs(): number {
    return this.#steppedAtMs;
  }

  /** False before the first reading, if the last reading is stale, and for a while after a jump. */
  get isSteady(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (this.#sample === null || nowMs - this.#sample.atMonotonicMs > DATABASE_CLOCK_STEADY_MS) return false;
    return nowMs >= this.#unsteadyUntilMs;
  }
}
