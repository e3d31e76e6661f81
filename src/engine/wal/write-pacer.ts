/**
 * Decides how long the WAL's open segment waits before it is written. A bucket charges per request, so writes are worth sharing.
 *
 * - On a slow bucket, a small segment waits for the writes in flight. Small appends then share one request per round trip.
 *   Concurrent writes are for large segments, which need the bandwidth, and for the time in which a write is overdue.
 * - With a budget of writes per second, a segment also waits until the budget allows it. Up to a second's worth can be saved up,
 *   so a node that stays under its budget never waits.
 */
import { MIB } from "../../lib/limits.ts";

/** A bucket is slow if its writes typically take this long. With a faster one, waiting would cost more time than it is worth. */
export const SLOW_WRITE_MS = 10;
export const LARGE_SEGMENT_BYTES = 1 * MIB;
/** A write is overdue after this many typical durations. */
const OVERDUE_FACTOR = 2;
/** The typical duration is the median of this many recent writes. */
const SAMPLE_COUNT = 9;

export class WritePacer {
  readonly #durationsMs: number[] = Array(SAMPLE_COUNT).fill(0);
  #typicalMs = 0;
  #lastSentMs = 0;
  /** The time from which the budget allows another write. */
  #affordableMs = Number.NEGATIVE_INFINITY;

  constructor(
    private readonly isBucket: boolean,
    /** 0 for no budget. */
    private readonly writesPerSecond: number,
  ) {}

  get isSlow(): boolean {
    return this.#typicalMs >= SLOW_WRITE_MS;
  }

  /** Returns how long a segment of this size should still wait. Ask again when it grows, or when a write has ended. */
  waitMs(nowMs: number, bytes: number, inFlightCount: number): number {
    const waitsForWrites = this.isSlow && inFlightCount > 0 && bytes < LARGE_SEGMENT_BYTES;
    const overdueMs = waitsForWrites ? this.#lastSentMs + OVERDUE_FACTOR * this.#typicalMs : nowMs;
    return Math.max(0, overdueMs - nowMs, this.#affordableMs - nowMs);
  }

  /** Call for every write, including those that could not wait, such as that of a full segment. They run up no debt. */
  noteSent(nowMs: number): void {
    this.#lastSentMs = nowMs;
    if (this.writesPerSecond === 0) return;
    const intervalMs = 1000 / this.writesPerSecond;
    this.#affordableMs = Math.min(Math.max(this.#affordableMs + intervalMs, nowMs - 1000 + 2 * intervalMs), nowMs + intervalMs);
  }

  noteConfirmed(durationMs: number): void {
    if (!this.isBucket) return;
    this.#durationsMs.shift();
    this.#durationsMs.push(durationMs);
    this.#typicalMs = this.#durationsMs.toSorted((left, right) => left - right)[SAMPLE_COUNT >> 1] ?? 0;
  }
}
