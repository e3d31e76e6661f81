/** Which segments are overloaded at this moment, and whether a split would relieve one. Pure. */
import type { Scaling } from "../../../metadata/commands/topic-commands.ts";
import type { TrafficReport } from "../../../metadata/membership/heartbeat-traffic.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { isSegment } from "../../../metadata/tables/topic-table.ts";
import type { Cut } from "../segments/load-sample.ts";
import { isMainLoadOfSaturatedNode, type LoadedSegment, ownerLoadOf } from "./saturation.ts";
import { heatOf } from "./thresholds.ts";

/** A split beside a hot key must take this fraction of the segment's load off it, or this fraction of the split threshold. */
const RELIEF_MIN = 0.05;

export interface OverloadedSegment {
  readonly entry: SegmentEntry;
  /** See `heatOf`. */
  readonly heat: number;
}

/** Returns the node's active segments that its report shows above their split threshold, or as main loads while it is saturated. */
export function overloadedSegments(view: View, nodeId: number, report: TrafficReport | null): OverloadedSegment[] {
  return (report?.streams ?? []).flatMap((load) => {
    const entry = view.streamById(load.streamId);
    if (!isSegment(entry) || entry.isDeleted || entry.segment.seal !== null || view.ownerOf(entry)?.owner.name.nodeId !== nodeId) return [];
    const scaling = view.topics.byId(entry.segment.topicId)?.scaling ?? null;
    if (scaling === null || !isOverloaded({ low: load, owner: ownerLoadOf(nodeId, report, load) }, scaling)) return [];
    return [{ entry, heat: heatOf(load, scaling) }];
  });
}

function isOverloaded(segment: LoadedSegment, scaling: Scaling): boolean {
  return heatOf(segment.low, scaling) > 1 || isMainLoadOfSaturatedNode(segment, scaling);
}

/** `heat` is the segment's, or 0 if it is unknown. */
export function relievesSegment({ smallerShare }: Cut, heat: number): boolean {
  return smallerShare * Math.max(1, heat) >= RELIEF_MIN;
}
