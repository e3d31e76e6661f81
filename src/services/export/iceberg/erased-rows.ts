/** Decides which rows of a table an erasure removes: those with a key of one of its requests that were appended before it. Pure. */
import { copyMatcher } from "../../../domain/copy-origins.ts";
import { type ErasedTarget, targetFinder } from "../../../metadata/state/erasure-requests.ts";
import type { Loss } from "../../../metadata/state/view.ts";
import type { FilteredRow, RowFilter } from "../formats/parquet-input.ts";

/** `losses` are the cluster's, oldest first. */
export function erasedRowsOf(targets: readonly ErasedTarget[], losses: readonly Pick<Loss, "atMs">[]): RowFilter {
  const findByKey = targetFinder(targets);
  const tests = new Map(targets.map((target) => [target, rowTestOf(target, losses)]));
  return {
    needsContent: targets.some(({ copiesOf }) => copiesOf !== null),
    matchesKey: (key) => findByKey(key).length > 0,
    matchesRow: (row) => findByKey(row.key).some((target) => tests.get(target)?.(row)),
  };
}

function rowTestOf(target: ErasedTarget, losses: readonly Pick<Loss, "atMs">[]): (row: FilteredRow) => boolean {
  const ends = new Map(target.ends.map(({ segmentId, endOffset }) => [segmentId, endOffset]));
  const lastSegmentId = target.ends.reduce((last, { segmentId }) => Math.max(last, segmentId), 0);
  // A segment that the request does not list was either removed before it, or added after it and so has a higher id.
  const endOf = (segmentId: number): number => ends.get(segmentId) ?? (segmentId < lastSegmentId ? Number.POSITIVE_INFINITY : 0);
  // A table keeps the rows of records that their stream has lost, and their offsets are beyond its end.
  const lostBeforeMs = Math.min(target.storedAtMs, losses.at(-1)?.atMs ?? 0);
  const isCopy = target.copiesOf === null ? () => true : copyMatcher(target.copiesOf);
  return (row) => (row.offset < endOf(row.segment ?? 0) || row.timestampMs < lostBeforeMs) && isCopy(row);
}
