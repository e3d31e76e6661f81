/**
 * Decides how long the WAL's open segment waits before it is written. A bucket charges per request, so writes are worth sharing.
 *
 * - On a slow bucket, a small segment waits for the writes in flight. Small appends then share one request per round trip.
 *   Concurrent writes are for large segments, which need the bandwidth, and for the time in which a write is overdue.
 * - With a budget of writes per second, a segment also waits until the budget allows it. Up to a second's worth can be saved up,
 *   so a node that stays under its budget never waits.
 */
import { KIB, MIB } from "../../lib/units.ts";

/** A bucket is slow if its writes typically take this long. With a faster one, waiting would cost more time than it is worth. */
export const SLOW_WRITE_MS = 10;
/** A segment is large if it has this many bytes for each write in flight. So the more requests are made, the more each one carries. */
export const LARGE_SEGMENT_BYTES = 80 * KIB;
/** A write is overdue after this many typical durations. */
const OVERDUE_FACTOR = 2;
/** The typical duration is the median of this many recent writes. */
const SAMPLE_COUNT = 9;
/** A write that takes much longer than this would count as a stall, so a bucket with a low rate per request gets smaller segments. */
const WRITE_MS_TARGET = 2000;
/** The time of a smaller write says little about that rate. */
const TIMED_BYTES_MIN = MIB;

export class WritePacer {
  /** The size at which a segment should be sealed, by the rate of the last large write. */
  segmentBytesMax = Number.POSITIVE_INFINITY;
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
    const waitsForWrites = this.isSlow && !this.isLarge(bytes, inFlightCount);
    const overdueMs = waitsForWrites ? this.#lastSentMs + OVERDUE_FACTOR * this.#typicalMs : nowMs;
    return Math.max(overdueMs - nowMs, this.budgetWaitMs(nowMs));
  }

  isLarge(bytes: number, inFlightCount: number): boolean {
    return bytes >= inFlightCount * LARGE_SEGMENT_BYTES;
  }

  /** Returns the time until the budget allows another write. */
  budgetWaitMs(nowMs: number): number {
    return Math.max(0, this.#affordableMs - nowMs);
  }

  /** Call for every write, including those that could not wait, such as that of a full segment. They run up no debt. */
  noteSent(nowMs: number): void {
    this.#lastSentMs = nowMs;
    if (this.writesPerSecond === 0) return;
    const intervalMs = 1000 / this.writesPerSecond;
    this.#affordableMs = Math.min(Math.max(this.#affordableMs + intervalMs, nowMs - 1000 + 2 * intervalMs), nowMs + intervalMs);
  }

  noteConfirmed(durationMs: number, bytes = 0): void {
    if (!this.isBucket) return;
    if (bytes >= TIMED_BYTES_MIN) this.segmentBytesMax = Math.max(TIMED_BYTES_MIN, (bytes * WRITE_MS_TARGET) / durationMs);
    this.#durationsMs.shift();
    this.#durationsMs.push(durationMs);
    this.#typicalMs = this.#durationsMs.toSorted((left, right) => left - right)[SAMPLE_COUNT >> 1] ?? 0;
  }
}
