/**
 * Decides which segments of one elastic topic to split or merge. Pure. Times are database times.
 *
 * Invariants:
 * - A segment is in at most one request, and the pending and new requests together keep the count within the topic's bounds.
 * - Segments whose load is unknown are never merged.
 * - Losing the `TopicWatch` only delays a decision by one window.
 */
import type { Scaling } from "../../../metadata/commands/topic-commands.ts";
import type { AppendRates } from "../../../metadata/membership/heartbeat-traffic.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import { isMainLoadOfSaturatedNode, mergeRisksSaturation, type OwnerLoad, oversizedSegments, topicCostOf } from "./saturation.ts";
import { addRates, isBelow, isKnown, type LoadBounds, NO_LOAD, REPORT_LAG_MS, scaleRates } from "./segment-load.ts";
import { AT_MAXIMUM, heatOf, mergeLimitOf, mergeReason, oversizeReason, saturationReason, splitReason } from "./thresholds.ts";

/** No reshape of a segment is requested sooner than this after a skipped one. */
const BACKOFF_MS_MIN = 5000;
/** After a skipped split, a segment waits for as long as it had been hot, so the backoff doubles. It starts at this many windows. */
const SPLIT_BACKOFF_WINDOWS = 3;
const SPLIT_BACKOFF_MS_MAX = 5 * 60_000;
/** A younger segment may be missing from the reports, however busy it is. */
const MERGE_AGE_MS_MIN = REPORT_LAG_MS + 1000;

export interface Segment extends LoadBounds {
  readonly entry: SegmentEntry;
  /** Time since the segment's creation, and since its last skipped reshape. The latter is infinite if there was none. */
  readonly ageMs: number;
  readonly skipAgeMs: number;
  readonly owner: OwnerLoad;
}

export interface ElasticTopic {
  readonly topic: TopicEntry;
  readonly scaling: Scaling;
  /** The active segments, in range order. */
  readonly segments: readonly Segment[];
  /** Whether some node could take load off a saturated one. */
  readonly hasSpareNode: boolean;
  /** The nodes that take streams. */
  readonly nodeCount: number;
}

/** What earlier rounds saw of a topic's load. */
export interface TopicWatch {
  readonly sinceMs: number;
  /** Since when each hot segment has been above the split threshold, by stream id. */
  readonly hotSinceMs: ReadonlyMap<number, number>;
  /** Since when each segment has been a main load of a saturated node, or oversized, by stream id. */
  readonly saturatedSinceMs: ReadonlyMap<number, number>;
  /** When two neighbours were last not known to be quiet, by the stream id of the lower one. */
  readonly busyAtMs: ReadonlyMap<number, number>;
}

export interface Step {
  /** `note` records why a hot segment is not split. */
  readonly kind: "split" | "merge" | "note";
  readonly streamIds: readonly number[];
  readonly reason: string;
  /** The step follows from bounds that an operator changed, so a hot key does not prevent it. */
  readonly isForced: boolean;
}

export interface TopicPlan {
  readonly steps: readonly Step[];
  readonly watch: TopicWatch;
  /** If the topic has no load and does not change, there is no step before this time. */
  readonly dueAtMs: number;
}

/** A segment whose load calls for a split. */
interface Overload {
  readonly segment: Segment;
  readonly forMs: number;
  readonly reason: string;
}

interface Pair {
  readonly members: readonly [Segment, Segment];
  readonly combined: AppendRates;
  readonly quietForMs: number;
  /** Time left until the pair may be merged for being quiet. */
  readonly waitMs: number;
}

/** Whether the present load of two neighbours allows their merge. */
type QuietTest = (lower: Segment, upper: Segment) => boolean;

export function planTopic(elastic: ElasticTopic, before: TopicWatch | null, nowMs: number): TopicPlan {
  const { scaling, segments } = elastic;
  const total = segments.reduce((sum, { low }) => addRates(sum, low), NO_LOAD);
  const limit = mergeLimitOf(scaling, scaleRates(total, 1 / segments.length));
  const topicCost = topicCostOf(segments);
  const areQuiet: QuietTest = (lower, upper) =>
    isBelow(addRates(lower.high, upper.high), limit) && !mergeRisksSaturation(lower, upper, topicCost, scaling);
  const watch = observe(elastic, areQuiet, before, nowMs);
  if (segments.length < scaling.minSegments) return { steps: splitsToMinimum(elastic), watch, dueAtMs: nowMs };
  const pairs = pairsOf(elastic, watch, nowMs);
  if (segments.length > scaling.maxSegments) return { steps: mergesToMaximum(elastic, pairs), watch, dueAtMs: nowMs };
  const due = pairs.filter(({ waitMs, members }) => waitMs <= 0 && areQuiet(...members));
  const merges = pickPairs(due, scaling, segments.length - pendingCount(segments, 2) - scaling.minSegments).map((pair) =>
    stepOf("merge", pair.members, mergeReason(pair.combined, limit, pair.quietForMs)),
  );
  const dueAtMs = nowMs + Math.min(...pairs.map(({ waitMs }) => waitMs));
  return { steps: [...splitsByLoad(elastic, watch, nowMs), ...merges], watch, dueAtMs };
}

function observe(
  { scaling, segments, nodeCount }: ElasticTopic,
  areQuiet: QuietTest,
  before: TopicWatch | null,
  nowMs: number,
): TopicWatch {
  const oversized = oversizedSegments(segments, nodeCount, scaling);
  const hotSinceMs = new Map<number, number>();
  const saturatedSinceMs = new Map<number, number>();
  const busyAtMs = new Map<number, number>();
  for (const [at, segment] of segments.entries()) {
    const { streamId } = segment.entry;
    if (heatOf(segment.low, scaling) > 1) hotSinceMs.set(streamId, before?.hotSinceMs.get(streamId) ?? nowMs);
    if (isMainLoadOfSaturatedNode(segment, scaling) || oversized.has(segment))
      saturatedSinceMs.set(streamId, before?.saturatedSinceMs.get(streamId) ?? nowMs);
    const next = segments[at + 1];
    const busyMs = next === undefined || areQuiet(segment, next) ? before?.busyAtMs.get(streamId) : nowMs;
    if (busyMs !== undefined) busyAtMs.set(streamId, busyMs);
  }
  return { sinceMs: before?.sinceMs ?? nowMs, hotSinceMs, saturatedSinceMs, busyAtMs };
}

/** The hottest segments come first. At the maximum, one note stands for all of them, or they would displace every other decision. */
function splitsByLoad(elastic: ElasticTopic, watch: TopicWatch, nowMs: number): Step[] {
  const { topic, scaling, segments } = elastic;
  const overloads = hottestFirst(segments.filter(isFree), scaling).flatMap((segment) => overloadOf(elastic, segment, watch, nowMs) ?? []);
  const isBackingOff = ({ segment, forMs }: Overload) => segment.skipAgeMs < splitBackoffMs(scaling, forMs - segment.skipAgeMs);
  if (segments.length === scaling.maxSegments) {
    const noted = overloads.some(isBackingOff) ? [] : overloads.slice(0, 1);
    return noted.map(({ segment, reason }) => stepOf("note", [segment], `${AT_MAXIMUM} (${scaling.maxSegments}): ${reason}`));
  }
  return overloads
    .filter((overload) => !isBackingOff(overload) || !wasSplitSkipped(topic, overload.segment))
    .slice(0, Math.max(0, scaling.maxSegments - segments.length - pendingCount(segments, 1)))
    .map(({ segment, reason }) => stepOf("split", [segment], reason));
}

/** Saturation is watched even while no node has spare capacity, so that the segment splits as soon as a node is added. */
function overloadOf(
  { scaling, hasSpareNode, nodeCount }: ElasticTopic,
  segment: Segment,
  watch: TopicWatch,
  nowMs: number,
): Overload | null {
  const { entry, low, owner } = segment;
  const hotForMs = nowMs - (watch.hotSinceMs.get(entry.streamId) ?? Number.POSITIVE_INFINITY);
  if (hotForMs >= scaling.splitAfterMs) return { segment, forMs: hotForMs, reason: splitReason(low, scaling, hotForMs) };
  const saturatedForMs = nowMs - (watch.saturatedSinceMs.get(entry.streamId) ?? Number.POSITIVE_INFINITY);
  if (!hasSpareNode || saturatedForMs < scaling.splitAfterMs) return null;
  const reason = isMainLoadOfSaturatedNode(segment, scaling)
    ? saturationReason(low, owner.nodeId, owner.share, saturatedForMs)
    : oversizeReason(low, nodeCount, saturatedForMs);
  return { segment, forMs: saturatedForMs, reason };
}

function splitBackoffMs({ splitAfterMs }: Scaling, hotAtSkipMs: number): number {
  return Math.max(BACKOFF_MS_MIN, SPLIT_BACKOFF_WINDOWS * splitAfterMs, Math.min(hotAtSkipMs, SPLIT_BACKOFF_MS_MAX));
}

/** False if the segment's last skip was a merge or a note, neither of which says that a split would fail. */
function wasSplitSkipped({ decisions }: TopicEntry, { entry }: Segment): boolean {
  const last = decisions.find(({ segments }) => segments.includes(entry.segment.segmentId));
  return last === undefined || (last.action === "split" && !last.reason.startsWith(AT_MAXIMUM));
}

function splitsToMinimum({ scaling, segments }: ElasticTopic): Step[] {
  const reason = `the topic has fewer segments (${segments.length}) than its minimum (${scaling.minSegments})`;
  const candidates = segments.filter((segment) => isFree(segment) && segment.skipAgeMs >= BACKOFF_MS_MIN && widthOf(segment) > 1);
  return hottestFirst(candidates, scaling)
    .slice(0, Math.max(0, scaling.minSegments - segments.length - pendingCount(segments, 1)))
    .map((segment) => stepOf("split", [segment], reason, true));
}

function mergesToMaximum({ scaling, segments }: ElasticTopic, pairs: readonly Pair[]): Step[] {
  const reason = `the topic has more segments (${segments.length}) than its maximum (${scaling.maxSegments})`;
  const candidates = pairs.filter(
    ({ members, combined }) => isKnown(combined) && members.every(({ skipAgeMs }) => skipAgeMs >= BACKOFF_MS_MIN),
  );
  const picked = pickPairs(candidates, scaling, segments.length - pendingCount(segments, 2) - scaling.maxSegments);
  return picked.map(({ members }) => stepOf("merge", members, reason, true));
}

function pairsOf({ scaling, segments }: ElasticTopic, watch: TopicWatch, nowMs: number): Pair[] {
  const { mergeAfterMs } = scaling;
  return segments.flatMap((lower, at): Pair[] => {
    const upper = segments[at + 1];
    if (upper === undefined) return [];
    const ageMs = Math.min(lower.ageMs, upper.ageMs);
    const quietForMs = Math.min(ageMs, nowMs - (watch.busyAtMs.get(lower.entry.streamId) ?? watch.sinceMs));
    const backoffLeftMs = Math.max(mergeAfterMs, BACKOFF_MS_MIN) - Math.min(lower.skipAgeMs, upper.skipAgeMs);
    const waitMs = Math.max(mergeAfterMs - quietForMs, MERGE_AGE_MS_MIN - ageMs, backoffLeftMs);
    return [{ members: [lower, upper], combined: addRates(lower.high, upper.high), quietForMs, waitMs }];
  });
}

/** Picks up to `count` pairs that share no segment: the least loaded first, and of those the narrowest, which keeps ranges even. */
function pickPairs(pairs: readonly Pair[], scaling: Scaling, count: number): Pair[] {
  const width = ({ members: [lower, upper] }: Pair) => widthOf(lower) + widthOf(upper);
  const ranked = pairs.toSorted(
    (left, right) => heatOf(left.combined, scaling) - heatOf(right.combined, scaling) || width(left) - width(right),
  );
  const taken = new Set<Segment>();
  const picked: Pair[] = [];
  for (const pair of ranked) {
    if (picked.length >= count || pair.members.some((segment) => taken.has(segment) || !isFree(segment))) continue;
    for (const segment of pair.members) taken.add(segment);
    picked.push(pair);
  }
  return picked;
}

function hottestFirst(segments: readonly Segment[], scaling: Scaling): Segment[] {
  return segments.toSorted((left, right) => heatOf(right.low, scaling) - heatOf(left.low, scaling) || widthOf(right) - widthOf(left));
}

/** An expired request counts too: its owner is about to withdraw it, and would withdraw a new one of the same segments with it. */
function isFree({ entry }: Segment): boolean {
  return entry.segment.request === null;
}

/** Counts the pending splits (one parent) or merges (two parents). */
function pendingCount(segments: readonly Segment[], parentCount: 1 | 2): number {
  return Math.ceil(segments.filter(({ entry }) => entry.segment.request?.streamIds.length === parentCount).length / parentCount);
}

function widthOf({ entry: { segment } }: Segment): number {
  return segment.hi - segment.lo;
}

function stepOf(kind: Step["kind"], segments: readonly Segment[], reason: string, isForced = false): Step {
  return { kind, streamIds: segments.map(({ entry }) => entry.streamId), reason, isForced };
}
