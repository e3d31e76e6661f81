/**
 * Counts entries or blocks in each bucket of 512 consecutive offsets. A list of jobs in one state goes through the offsets in order, and
 * uses this to skip the buckets that have no such job. Pure.
 */
import { assert } from "../../../../lib/assert.ts";

export const BUCKET_OFFSETS = 512;

export class OffsetIndex {
  readonly #byStream = new Map<number, Map<number, number>>();

  count(streamId: number, offset: number, change: 1 | -1): void {
    const buckets = this.#byStream.get(streamId) ?? new Map<number, number>();
    const start = offset - (offset % BUCKET_OFFSETS);
    const count = (buckets.get(start) ?? 0) + change;
    assert(count >= 0, "only an indexed offset is removed");
    if (buckets.size === 0) this.#byStream.set(streamId, buckets);
    if (count > 0) buckets.set(start, count);
    else if (buckets.delete(start) && buckets.size === 0) this.#byStream.delete(streamId);
  }

  /** Yields the buckets that have items. */
  *buckets(): Generator<{ readonly streamId: number; readonly start: number }> {
    for (const [streamId, buckets] of this.#byStream) for (const start of buckets.keys()) yield { streamId, start };
  }

  /**
   * Returns the lowest offset from `from` on whose bucket has items, or infinity. Every page of a list calls it, so it first tries the
   * buckets that follow, and looks at all buckets only once that has cost as much.
   */
  firstFrom(streamId: number, from: number): number {
    const buckets = this.#byStream.get(streamId);
    let first = Number.POSITIVE_INFINITY;
    if (buckets === undefined) return first;
    let start = from - (from % BUCKET_OFFSETS);
    for (let tries = 0; tries < buckets.size; tries++) {
      if (buckets.has(start)) return Math.max(from, start);
      start += BUCKET_OFFSETS;
    }
    for (const each of buckets.keys()) if (each >= start) first = Math.min(first, each);
    return first;
  }
}
