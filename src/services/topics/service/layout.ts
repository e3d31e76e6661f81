/** Describes a topic's segments, their owners and their load, from this node's view and the nodes' heartbeats. */
import type { RegistrationName } from "../../../domain/identity/registration.ts";
import type { AppendRates, TrafficReport } from "../../../metadata/membership/heartbeat-traffic.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { SegmentLayout, TopicLayout } from "../../../wire/schemas/topic-layout.ts";
import type { ListenerKind } from "../../ownership/router.ts";

/** The sealed segments that a layout lists. */
const SEALED_LISTED_MAX = 1000;
const NO_LOAD: AppendRates = { recordsPerSec: 0, bytesPerSec: 0 };

export interface LayoutSources {
  readonly view: View;
  readonly trafficOf: (name: RegistrationName) => TrafficReport | null;
  /** The listener whose addresses are shown, or null to show none. */
  readonly listener: ListenerKind | null;
}

export function describeTopic(sources: LayoutSources, topic: TopicEntry, isActiveOnly: boolean): TopicLayout {
  const { topics } = sources.view;
  const { name, topicId, scaling, version, status } = topic;
  const sealed = isActiveOnly ? [] : [...topics.segmentsOf(topicId)].filter(({ segment }) => segment.seal !== null);
  const newest = sealed.sort((left, right) => right.segment.segmentId - left.segment.segmentId).slice(0, SEALED_LISTED_MAX);
  const entries = [...topics.activeOf(topic), ...newest].sort((left, right) => left.segment.segmentId - right.segment.segmentId);
  const loads = loadsByStream(sources);
  return {
    name,
    id: topicId,
    kind: scaling === null ? "partitioned" : "elastic",
    version,
    closed: status === "closed",
    minSegments: scaling?.minSegments ?? null,
    maxSegments: scaling?.maxSegments ?? null,
    omittedSegments: sealed.length - newest.length,
    segments: entries.map((entry) => describeSegment(sources, entry, scaling !== null, loads)),
    decisions: topic.decisions.map((decision) => ({ ...decision, outcome: decision.children.length > 0 ? "done" : "skipped" })),
  };
}

export function describeStream(sources: LayoutSources, entry: StreamEntry): TopicLayout {
  const segments = [describeSegment(sources, entry, false, loadsByStream(sources))];
  const bounds = { minSegments: null, maxSegments: null, omittedSegments: 0 };
  return { name: entry.name, id: entry.streamId, kind: "stream", version: 0, closed: entry.isClosed, ...bounds, segments, decisions: [] };
}

/** Sums each listed stream's rates over all live nodes, because a stream that has moved is still in its last owner's report. */
export function loadsByStream({ view, trafficOf }: Omit<LayoutSources, "listener">): Map<number, AppendRates> {
  const loads = new Map<number, AppendRates>();
  for (const { name, state } of view.unendedRegistrations()) {
    for (const { streamId, recordsPerSec, bytesPerSec } of (state === "live" ? trafficOf(name)?.streams : null) ?? []) {
      const sum = loads.get(streamId) ?? NO_LOAD;
      loads.set(streamId, { recordsPerSec: sum.recordsPerSec + recordsPerSec, bytesPerSec: sum.bytesPerSec + bytesPerSec });
    }
  }
  return loads;
}

function describeSegment(
  sources: LayoutSources,
  entry: StreamEntry,
  hasRange: boolean,
  loads: ReadonlyMap<number, AppendRates>,
): SegmentLayout {
  const { view, trafficOf, listener } = sources;
  const { segment } = entry;
  const seal = segment?.seal ?? null;
  const owner = view.ownerOf(entry)?.owner ?? null;
  const isLive = owner?.state === "live";
  const isLoadKnown = seal === null && (owner === null || (isLive && trafficOf(owner.name) !== null));
  return {
    id: segment?.segmentId ?? 0,
    state: seal === null ? "active" : "sealed",
    lo: hasRange ? (segment?.lo ?? null) : null,
    hi: hasRange ? (segment?.hi ?? null) : null,
    parents: segment?.parents ?? [],
    children: seal?.children ?? [],
    owner: owner?.name.nodeId ?? null,
    address: isLive && listener !== null ? owner.addresses[listener] : null,
    load: isLoadKnown ? (loads.get(entry.streamId) ?? NO_LOAD) : null,
    startSeq: entry.startOffset,
    finalSeq: seal?.finalOffset ?? null,
    createdAtMs: entry.createdAtMs,
    sealedAtMs: seal?.atMs ?? null,
    reason: segment?.reason || null,
  };
}
