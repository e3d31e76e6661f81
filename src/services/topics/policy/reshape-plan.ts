/**
 * Decides on the splits and merges of all elastic topics, from the layout, the traffic reports and the time. Pure.
 *
 * A topic's segments are visited only if it has load, has changed, or is due for a merge, so an idle topic costs a few comparisons.
 */
import { RESHAPE_TIMEOUT_MS } from "../../../domain/limits.ts";
import type { Scaling, TopicCommand } from "../../../metadata/commands/topic-commands.ts";
import type { TrafficReport } from "../../../metadata/membership/heartbeat-traffic.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { hasSpareCapacity, ownerLoadOf } from "./saturation.ts";
import { combineLoad, isBelow, loadBoundsOf, NO_LOAD, type ReportedLoad, scaleRates } from "./segment-load.ts";
import { mergeLimitOf } from "./thresholds.ts";
import { planTopic, type Segment, type Step, type TopicPlan, type TopicWatch } from "./topic-plan.ts";

/** Maximum number of segments with a request, in the whole cluster. Merges may use half, so that they never delay a split. */
export const REQUESTED_SEGMENTS_MAX = 256;
/** After a longer gap between two rounds, the load in between is unknown and every window starts again. */
const ROUND_GAP_MS_MAX = 5000;
/** The estimate of the database's clock may trail a command's timestamp by this much. */
const CLOCK_ERROR_MS_MAX = 1000;

export interface PlanInput {
  readonly view: Pick<View, "topics" | "streamById" | "ownerOf">;
  /** Every node that may own streams, by id, with null if its report is missing or stale. */
  readonly reports: ReadonlyMap<number, TrafficReport | null>;
  /** The ids of the nodes to which the balancer may move streams. */
  readonly takers: readonly number[];
  /** Database time. */
  readonly nowMs: number;
  /** During a GC hold the load is still watched, but nothing is requested. */
  readonly isHeld: boolean;
}

/** What one round passes to the next. */
export interface PlanMemory {
  readonly atMs: number;
  /** By topic id. A topic that is idle at its minimum is absent. */
  readonly topics: ReadonlyMap<number, WatchedTopic>;
}

interface WatchedTopic {
  readonly topic: TopicEntry;
  readonly watch: TopicWatch;
  /** The topic needs no visit before this time, as long as it stays idle and unchanged. */
  readonly dueAtMs: number;
}

export interface ReshapePlan {
  readonly commands: readonly TopicCommand[];
  readonly memory: PlanMemory;
}

export function planReshapes(input: PlanInput, memory: PlanMemory | null): ReshapePlan {
  const { view, nowMs } = input;
  const before = memory !== null && Math.abs(nowMs - memory.atMs) <= ROUND_GAP_MS_MAX ? memory.topics : null;
  const load = combineLoad(input.reports);
  const loaded = new Set([...load.listed.keys()].map((streamId) => view.streamById(streamId)?.segment?.topicId));
  const unlistedPair = scaleRates(load.unlistedMax, 2);
  const topics = new Map<number, WatchedTopic>();
  const steps: Step[] = [];
  for (const topic of view.topics.all()) {
    const { topicId, scaling } = topic;
    if (scaling === null || topic.status !== "open") continue;
    if (topic.active.length === scaling.minSegments && !loaded.has(topicId)) continue;
    const known = before?.get(topicId);
    const isIdle = !loaded.has(topicId) && isBelow(unlistedPair, mergeLimitOf(scaling, NO_LOAD));
    if (isIdle && known?.topic === topic && nowMs < known.dueAtMs) {
      topics.set(topicId, known);
      continue;
    }
    const plan = visit(input, load, topic, scaling, known?.watch ?? null);
    topics.set(topicId, { topic, watch: plan.watch, dueAtMs: isIdle ? plan.dueAtMs : nowMs });
    steps.push(...plan.steps);
  }
  const allowed = input.isHeld || steps.length === 0 ? [] : withinLimit(steps, [...view.topics.requested()].length);
  return { commands: allowed.map((step) => commandOf(step, nowMs)), memory: { atMs: nowMs, topics } };
}

function visit(input: PlanInput, load: ReportedLoad, topic: TopicEntry, scaling: Scaling, watch: TopicWatch | null): TopicPlan {
  const { view, reports, takers, nowMs } = input;
  const toSegment = (entry: SegmentEntry): Segment => {
    const ageMs = ageOf(entry.createdAtMs, nowMs);
    const ownerId = view.ownerOf(entry)?.owner.name.nodeId ?? null;
    const bounds = loadBoundsOf(load, entry.streamId, ownerId, ageMs);
    const owner = ownerLoadOf(ownerId, ownerId === null ? null : (reports.get(ownerId) ?? null), bounds.low);
    return { entry, ageMs, skipAgeMs: ageOf(entry.segment.skippedAtMs, nowMs), owner, ...bounds };
  };
  const segments = view.topics.activeOf(topic).map(toSegment);
  const hasSpareNode = takers.some((nodeId) => hasSpareCapacity(reports.get(nodeId) ?? null));
  return planTopic({ topic, scaling, segments, hasSpareNode, nodeCount: takers.length }, watch, nowMs);
}

/** A time in the future was taken before the database's clock was set back. It counts as long ago, so that no cooldown hangs on it. */
function ageOf(atMs: number | null, nowMs: number): number {
  return atMs === null || atMs > nowMs + CLOCK_ERROR_MS_MAX ? Number.POSITIVE_INFINITY : Math.max(0, nowMs - atMs);
}

/** The steps that are left out come up again in the next round. */
function withinLimit(steps: readonly Step[], requestedCount: number): Step[] {
  const others = steps.filter(({ kind }) => kind !== "merge").slice(0, Math.max(0, REQUESTED_SEGMENTS_MAX - requestedCount));
  const mergeCount = Math.floor((REQUESTED_SEGMENTS_MAX / 2 - requestedCount - others.length) / 2);
  return [...others, ...steps.filter(({ kind }) => kind === "merge").slice(0, Math.max(0, mergeCount))];
}

function commandOf({ kind, streamIds, reason, isForced }: Step, nowMs: number): TopicCommand {
  if (kind === "note") return { type: "skip_reshape", action: "split", streamIds, reason };
  return { type: "request_reshape", streamIds, reason, isManual: isForced, deadlineMs: Math.ceil(nowMs + RESHAPE_TIMEOUT_MS) };
}
