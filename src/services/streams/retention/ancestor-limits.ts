/**
 * Works out how many bytes the sealed segments of an elastic topic keep under a size limit.
 *
 * The limit applies to each active segment together with its ancestors, newest first. An ancestor counts in proportion to the part
 * of its range that the segment inherited. So a split parent keeps whatever either child still has room for, and two merged parents
 * share their child's room by range, except that one gets what the other cannot fill.
 *
 * Invariant: a size that is measured too low, as for a segment on another node, only makes the limits higher.
 */
import type { HashRange } from "../../../domain/key-hash.ts";
import { OFFSET_MAX } from "../../../domain/limits.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";

/** Returns the size of a segment's records, or at least `bytesMax` if it is larger. */
export type MeasureSegment = (entry: SegmentEntry, bytesMax: number) => Promise<number>;

/** Returns the size limit of each segment, by segment id. `segments` are all of a topic's, in any order. */
export async function limitsOfSegments(
  segments: readonly SegmentEntry[],
  bytes: number,
  measure: MeasureSegment,
): Promise<Map<number, number>> {
  const { oldestFirst, parentsOf } = arrange(segments);
  const sealed = segments.filter(({ segment }) => segment.seal !== null);
  const lineageBytes = await measureLineages(sealed, bytes, measure);
  const lineageOf = (segmentId: number) => lineageBytes.get(segmentId) ?? 0;

  const limits = new Map<number, number>();
  for (const entry of oldestFirst.toReversed()) {
    const { segment } = entry;
    const limit = segment.seal === null ? bytes : (limits.get(segment.segmentId) ?? 0);
    limits.set(segment.segmentId, limit);
    const parents = parentsOf(entry);
    const room = parents.length === 0 || limit === 0 ? 0 : Math.max(0, limit - (await measure(entry, limit)));
    for (const parent of parents) {
      const othersBytes = parents.reduce((sum, other) => sum + (other === parent ? 0 : lineageOf(other.segmentId)), 0);
      const wanted = Math.max(room * shareOf(segment, parent), room - othersBytes) / shareOf(parent, segment);
      limits.set(parent.segmentId, Math.max(limits.get(parent.segmentId) ?? 0, Math.min(OFFSET_MAX, Math.ceil(wanted))));
    }
  }
  return limits;
}

/** Returns the size of each segment together with its share of its ancestors, by segment id. `segments` must include those. */
export async function measureLineages(
  segments: readonly SegmentEntry[],
  bytesMax: number,
  measure: MeasureSegment,
): Promise<Map<number, number>> {
  const { oldestFirst, parentsOf } = arrange(segments);
  const lineageBytes = new Map<number, number>();
  const lineageOf = (segmentId: number) => lineageBytes.get(segmentId) ?? 0;
  for (const entry of oldestFirst) {
    const inherited = parentsOf(entry).reduce((sum, parent) => sum + lineageOf(parent.segmentId) * shareOf(parent, entry.segment), 0);
    lineageBytes.set(entry.segment.segmentId, (await measure(entry, bytesMax)) + inherited);
  }
  return lineageBytes;
}

function arrange(segments: readonly SegmentEntry[]) {
  const oldestFirst = segments.toSorted((left, right) => left.segment.segmentId - right.segment.segmentId);
  const byId = new Map(oldestFirst.map((entry) => [entry.segment.segmentId, entry.segment]));
  const parentsOf = ({ segment }: SegmentEntry) => segment.parents.flatMap((id) => byId.get(id) ?? []);
  return { oldestFirst, parentsOf };
}

/** The fraction of `whole` that lies in `part`. */
function shareOf(whole: HashRange, part: HashRange): number {
  return (Math.min(whole.hi, part.hi) - Math.max(whole.lo, part.lo)) / (whole.hi - whole.lo);
}
