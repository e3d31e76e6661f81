/**
 * Counts entries or blocks in each *run* of 512 consecutive offsets. A list of jobs in one state goes through the offsets in order, and
 * uses this to skip the runs that have no such job. Pure.
 */
import { assert } from "../../../../lib/assert.ts";

export const RUN_OFFSETS = 512;

export class OffsetIndex {
  readonly #byStream = new Map<number, Map<number, number>>();

  count(streamId: number, offset: number, change: 1 | -1): void {
    const runs = this.#byStream.get(streamId) ?? new Map<number, number>();
    const start = offset - (offset % RUN_OFFSETS);
    const count = (runs.get(start) ?? 0) + change;
    assert(count >= 0, "only an indexed offset is removed");
    if (runs.size === 0) this.#byStream.set(streamId, runs);
    if (count > 0) runs.set(start, count);
    else if (runs.delete(start) && runs.size === 0) this.#byStream.delete(streamId);
  }

  /**
   * Returns the lowest offset from `from` on whose run has items, or infinity. Every page of a list calls it, so it first tries the runs
   * that follow, and looks at all runs only once that has cost as much.
   */
  firstFrom(streamId: number, from: number): number {
    const runs = this.#byStream.get(streamId);
    let first = Number.POSITIVE_INFINITY;
    if (runs === undefined) return first;
    let start = from - (from % RUN_OFFSETS);
    for (let tries = 0; tries < runs.size; tries++) {
      if (runs.has(start)) return Math.max(from, start);
      start += RUN_OFFSETS;
    }
    for (const each of runs.keys()) if (each >= start) first = Math.min(first, each);
    return first;
  }
}
