/**
 * Adapts the traffic samples to splits and merges. Pure.
 *
 * A sealed segment stays in the samples for half a minute, and its children have no history. So its traffic is credited to the active
 * segments that cover its range now. They can then be spread as soon as they exist, and the parent is never moved for its past.
 */
import { type StreamRates, weightOf } from "../../../metadata/membership/heartbeat-traffic.ts";
import type { SegmentEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { TrafficSample } from "./cluster-traffic.ts";

type SegmentView = Pick<View, "streamById" | "topics">;
/** The fraction of a stream's traffic that each successor takes, by stream id. */
type Shares = ReadonlyMap<number, number>;

/** A stream may be listed more than once in the resulting reports. */
export function creditSuccessors(view: SegmentView, samples: readonly TrafficSample[]): readonly TrafficSample[] {
  if (view.topics.size === 0) return samples;
  const known = new Map<number, Shares>();
  const weights = new Map<number, number>();
  for (const stream of [...(samples.at(-1)?.values() ?? [])].flatMap(({ streams }) => streams)) {
    weights.set(stream.streamId, (weights.get(stream.streamId) ?? 0) + weightOf(stream));
  }
  const credit = ({ streamId, recordsPerSec, bytesPerSec }: StreamRates): StreamRates[] =>
    [...sharesOf(view, streamId, weights, known)].map(([successorId, share]) => ({
      streamId: successorId,
      recordsPerSec: recordsPerSec * share,
      bytesPerSec: bytesPerSec * share,
    }));
  return samples.map(
    (sample) => new Map([...sample].map(([nodeId, report]) => [nodeId, { ...report, streams: report.streams.flatMap(credit) }])),
  );
}

/** `weights` has the newest traffic of each stream. `known` caches results, because merges join lines of descent. */
function sharesOf(view: SegmentView, streamId: number, weights: ReadonlyMap<number, number>, known: Map<number, Shares>): Shares {
  const cached = known.get(streamId);
  if (cached !== undefined) return cached;
  const segment = view.streamById(streamId)?.segment;
  const children = segment?.seal?.children.flatMap((segmentId) => view.topics.segment(segment.topicId, segmentId) ?? []) ?? [];
  const shares = new Map<number, number>(children.length === 0 ? [[streamId, 1]] : []);
  const parts = partsOf(children, weights);
  for (const [at, child] of children.entries()) {
    for (const [successorId, share] of sharesOf(view, child.streamId, weights, known))
      shares.set(successorId, (shares.get(successorId) ?? 0) + share * (parts[at] ?? 0));
  }
  known.set(streamId, shares);
  return shares;
}

/** Most splits halve the load, but one next to a hot key does not. So the children's own traffic decides, once both are reported. */
function partsOf(children: readonly SegmentEntry[], weights: ReadonlyMap<number, number>): number[] {
  const reported = children.map(({ streamId }) => weights.get(streamId) ?? 0);
  const total = reported.reduce((sum, weight) => sum + weight, 0);
  return reported.includes(0) ? reported.map(() => 1 / children.length) : reported.map((weight) => weight / total);
}

/**
 * The stream ids of the segments that only a drain may move. A move would delay a requested reshape, or undo the transfer that a merge
 * has made. And readers must finish a segment that has just been sealed before they can read its children.
 */
export function reshapingSegments(view: SegmentView, samples: readonly TrafficSample[]): Set<number> {
  const streamIds = new Set([...view.topics.requested()].map(({ streamId }) => streamId));
  for (const { streams } of samples.flatMap((sample) => [...sample.values()])) {
    for (const { streamId } of streams) if (view.streamById(streamId)?.segment?.seal != null) streamIds.add(streamId);
  }
  return streamIds;
}
