/** What an entry tells about the records of a stream that has been thinned. */
import type { StreamEntry } from "./entries.ts";

/** Below this offset, a trim or thinning may have removed records. */
export function intactFromOf({ startOffset, base, thinned }: StreamEntry): number {
  return thinned === undefined ? startOffset : Math.max(startOffset, base?.endOffset ?? 0);
}

/** Returns the end of the thinned part, unless there is none after the trim point. */
export function thinnedToOf(entry: StreamEntry): number | undefined {
  const intactFrom = intactFromOf(entry);
  return intactFrom > entry.startOffset ? intactFrom : undefined;
}

/** Counts the offsets from the trim point to `end`, without those that `thinnedCountIn` estimates. */
export function recordCountBelow(entry: StreamEntry, end: number): number {
  return Math.max(0, end - entry.startOffset - thinnedCountIn(entry, entry.startOffset, end));
}

/** Returns an upper bound on the number of records from the trim point to `end`. */
export function recordsMaxBelow(entry: StreamEntry, end: number): number {
  const intactFrom = intactFromOf(entry);
  const inBase = Math.min(entry.thinned?.recordCount ?? 0, Math.min(end, intactFrom) - entry.startOffset);
  return Math.max(0, inBase) + Math.max(0, end - intactFrom);
}

/** Estimates how many offsets in `[from, to)` have lost their records to thinning. It is exact if the range includes the whole base. */
export function thinnedCountIn(entry: StreamEntry | null, from: number, to: number): number {
  if (entry?.thinned === undefined || entry.base === undefined) return 0;
  const { fromOffset, recordCount } = entry.thinned;
  const { endOffset } = entry.base;
  const overlap = Math.max(0, Math.min(to, endOffset) - Math.max(from, fromOffset));
  return overlap - Math.ceil((overlap * recordCount) / (endOffset - fromOffset));
}
