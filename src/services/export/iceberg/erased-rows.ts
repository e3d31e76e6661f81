/** Decides which rows of a table an erasure removes: those with one of its keys that were appended before its request. Pure. */
import { keyMatcher } from "../../../domain/erased-keys.ts";
import type { ErasureTarget } from "../../../metadata/commands/erasure-commands.ts";
import type { Loss } from "../../../metadata/state/view.ts";
import type { RowFilter } from "../formats/parquet-input.ts";

/** `losses` are the cluster's, oldest first. */
export function erasedRowsOf(target: ErasureTarget, startedAtMs: number, losses: readonly Pick<Loss, "atMs">[]): RowFilter {
  const ends = new Map(target.ends.map(({ segmentId, endOffset }) => [segmentId, endOffset]));
  const lastSegmentId = target.ends.reduce((last, { segmentId }) => Math.max(last, segmentId), 0);
  // A segment that the request does not list was either removed before it, or added after it and so has a higher id.
  const endOf = (segmentId: number): number => ends.get(segmentId) ?? (segmentId < lastSegmentId ? Number.POSITIVE_INFINITY : 0);
  // A table keeps the rows of records that their stream has lost, and their offsets are beyond its end.
  const lostBeforeMs = Math.min(startedAtMs, losses.at(-1)?.atMs ?? 0);
  return {
    matchesKey: keyMatcher(target),
    matchesPosition: ({ segment, offset, timestampMs }) => offset < endOf(segment) || timestampMs < lostBeforeMs,
  };
}
