/**
 * What the saturation of nodes means for splits and merges. Pure.
 *
 * A saturated node accepts less than its clients offer, so its segments may never reach the split threshold. Its main loads are split
 * anyway, into parts that the balancer can move. That ends by itself, because only a few segments can each be a main load of one node.
 * A merge must stay clear of these conditions by a wide margin, so that its child is not split again.
 */
import type { Scaling } from "../../../metadata/commands/topic-commands.ts";
import { type AppendRates, type TrafficReport, weightOf } from "../../../metadata/membership/heartbeat-traffic.ts";
import { addRates } from "./segment-load.ts";
import { heatOf } from "./thresholds.ts";

/** A node is saturated from the first value on, and has spare capacity up to the second. */
const SATURATED_MIN = 0.8;
const SPARE_CAPACITY_MAX = 0.6;
/** A segment is a main load from this share of its node's appends on. Two rounds of splits take a node's only segment below it. */
const MAIN_SHARE_MIN = 0.3;
const MAIN_COST_MIN = MAIN_SHARE_MIN * SATURATED_MIN;
/** Below this fraction of the split threshold, a segment is not what keeps its node busy, even if the node has no other appends. */
const MAIN_HEAT_MIN = 0.01;
/** A segment is oversized from this multiple of one node's equal share of its topic on. */
const OVERSIZED_SHARES_MIN = 1.25;
/** A merged segment must be below this fraction of one of the two limits above, unless a node could carry it with capacity to spare. */
const MERGE_MARGIN = 0.5;

/** A segment's part in the load of its owner. */
export interface OwnerLoad {
  /** Null for an unowned segment. */
  readonly nodeId: number | null;
  /** 0 if it is unknown. */
  readonly saturation: number;
  /** The segment's share of the owner's appends. */
  readonly share: number;
  /** The saturation that the segment causes, if all of its owner's is due to appends. */
  readonly cost: number;
}

export interface LoadedSegment {
  /** The load that the segment is known to have. */
  readonly low: AppendRates;
  readonly owner: OwnerLoad;
}

/** `report` is the owner's. */
export function ownerLoadOf(nodeId: number | null, report: TrafficReport | null, load: AppendRates): OwnerLoad {
  const saturation = report?.saturation ?? 0;
  if (weightOf(load) === 0) return { nodeId, saturation, share: 0, cost: 0 };
  // The segment is moving, or has just moved. Until its cost is known, it is assumed to be high.
  if (report === null || weightOf(report) === 0) return { nodeId, saturation, share: 0, cost: 1 };
  // The ratio exceeds 1 after a move, while the load includes appends that the previous owner took.
  const ratio = weightOf(load) / weightOf(report);
  return { nodeId, saturation, share: Math.min(1, ratio), cost: saturation * ratio };
}

/** False if the node's saturation is unknown. */
export function hasSpareCapacity(report: TrafficReport | null): boolean {
  return report?.saturation !== undefined && report.saturation <= SPARE_CAPACITY_MAX;
}

export function isMainLoadOfSaturatedNode({ low, owner }: LoadedSegment, scaling: Scaling): boolean {
  return owner.saturation >= SATURATED_MIN && owner.share >= MAIN_SHARE_MIN && heatOf(low, scaling) >= MAIN_HEAT_MIN;
}

export function topicCostOf(segments: readonly LoadedSegment[]): number {
  return segments.reduce((sum, { owner }) => sum + owner.cost, 0);
}

/**
 * Returns the segments that are too large for any even spread of a topic that saturates some node. Their own nodes need not be
 * saturated, because clients that send all keys together wait for the slowest node.
 */
export function oversizedSegments(segments: readonly LoadedSegment[], nodeCount: number, scaling: Scaling): ReadonlySet<LoadedSegment> {
  if (topicCostOf(segments) < SATURATED_MIN || segments.every(({ owner }) => owner.saturation < SATURATED_MIN)) return new Set();
  const equalShare = segments.reduce((sum, { low }) => sum + weightOf(low), 0) / nodeCount;
  const isOversized = ({ low, owner }: LoadedSegment): boolean =>
    weightOf(low) >= OVERSIZED_SHARES_MIN * equalShare && owner.cost >= MAIN_COST_MIN && heatOf(low, scaling) >= MAIN_HEAT_MIN;
  return new Set(segments.filter(isOversized));
}

/**
 * Whether the merged segment might be split again. The lower segment's owner gets it, but other merges may follow and the balancer may
 * move it. So one node must also be able to carry the whole topic, whose segments together have `topicCost`.
 */
export function mergeRisksSaturation(lower: LoadedSegment, upper: LoadedSegment, topicCost: number, scaling: Scaling): boolean {
  const saturation = lower.owner.saturation + (upper.owner.nodeId === lower.owner.nodeId ? 0 : upper.owner.cost);
  if (Math.max(saturation, topicCost) <= SPARE_CAPACITY_MAX) return false;
  const isCostly = lower.owner.cost + upper.owner.cost >= MERGE_MARGIN * MAIN_COST_MIN;
  return isCostly && heatOf(addRates(lower.low, upper.low), scaling) >= MERGE_MARGIN * MAIN_HEAT_MIN;
}
