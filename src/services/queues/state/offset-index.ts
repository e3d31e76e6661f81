/**
 * Counts entries or blocks in each *run* of 512 consecutive offsets. A list of jobs in one state goes through the offsets in order, and
 * uses this to skip the runs that have no such job. Pure.
 */

export const RUN_OFFSETS = 512;

export class OffsetIndex {
  readonly #byStream = new Map<number, Map<number, number>>();

  count(streamId: number, offset: number, change: 1 | -1): void {
    const runs = this.#byStream.get(streamId) ?? new Map<number, number>();
    const start = offset - (offset % RUN_OFFSETS);
    const count = (runs.get(start) ?? 0) + change;
    if (runs.size === 0) this.#byStream.set(streamId, runs);
    if (count > 0) runs.set(start, count);
    else if (runs.delete(start) && runs.size === 0) this.#byStream.delete(streamId);
  }

  /** Returns the first offset of each run that has items, in any order. */
  runsOf(streamId: number): Iterable<number> {
    return this.#byStream.get(streamId)?.keys() ?? [];
  }
}
