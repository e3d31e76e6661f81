/** Describes one stream for the admin API. */

import { ADMIN_ITEMS_MAX } from "../../../domain/limits.ts";
import type { Engine } from "../../../engine/engine.ts";
import type { StreamObjects } from "../../../engine/read/stream-objects.ts";
import { isTransferPending } from "../../../metadata/apply/ownership.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { Erasures } from "../../../services/erasure/erasures.ts";
import type { SessionStats, Streams } from "../../../services/streams/service/streams.ts";
import { kafkaNameOf } from "../../../wire/kafka-name.ts";
import { headerValues } from "../../../wire/stream-settings.ts";
import type { StreamResponse } from "../schemas/cluster.ts";
import { topicOf } from "./topic-segments.ts";

type Description = typeof StreamResponse.static;

/** The node that handles the request. */
export interface LocalNode {
  readonly nodeId: number;
  readonly address: string;
}

export interface DescribeStreamDeps {
  readonly metadata: Metadata;
  readonly engine: Engine;
  readonly streams: Streams;
  readonly erasures: Pick<Erasures, "statusInView">;
}

/** Reads the stream's data objects from the store. Everything else is in memory. `isVisible` selects the other streams that it may name. */
export async function describeStream(
  { streamId }: StreamEntry,
  { metadata, engine, streams, erasures }: DescribeStreamDeps,
  local: LocalNode,
  isVisible: (name: string) => boolean,
): Promise<Description | null> {
  const { view } = metadata;
  // Fetch one extra to detect truncation.
  const objects = await engine.findObjects(streamId, ADMIN_ITEMS_MAX + 1);
  // Read everything else after the await, so that it reflects a single point in time.
  const entry = view.streamById(streamId);
  if (entry === null) return null;
  const stats = streams.inspect(streamId);
  const { settings, startOffset, transfer } = entry;
  const nodeId = view.ownerOf(entry)?.owner.name.nodeId ?? null;
  const topic = topicOf(view, entry);
  const erasure = erasures.statusInView(entry.segment?.topicId ?? streamId);
  return {
    name: entry.name,
    streamId,
    topic,
    ...describeOwner(metadata, entry, local),
    contentType: settings.contentType,
    kafkaTopic: kafkaTopicOf(view, entry),
    ttlSeconds: settings.ttlSeconds,
    expiresAtMs: settings.expiresAtMs,
    ...headerValues(settings),
    closed: stats?.isClosed ?? entry.isClosed,
    state: nodeId === null ? "closed" : "opened",
    epoch: entry.streamEpoch,
    nodeId,
    startOffset,
    endOffset: Math.max(startOffset, objects.tail?.nextOffset ?? entry.fork?.offset ?? 0),
    pendingTransfer: transfer === null ? null : { fromNode: nodeId, toNode: transfer.toNodeId },
    createdAtMs: entry.createdAtMs,
    deadlineMs: streams.deadlineOf(entry),
    deleted: entry.isDeleted,
    fork: describeSource(view, entry, isVisible),
    ...describeForks(view, entry, isVisible),
    objects: describeObjects(objects),
    serving: stats === null ? null : describeServing(stats),
    ...(erasure !== null && { erasure: { ...erasure, reached: [...erasure.reached], unreached: [...erasure.unreached] } }),
  };
}

/** Follows request routing: a pending transfer's target counts as the owner, and so does this node if the stream is unowned. */
function describeOwner(
  metadata: Pick<Metadata, "view" | "databaseNowMs">,
  entry: StreamEntry,
  local: LocalNode,
): Pick<Description, "ownerNodeId" | "ownerAdvertisedAddress" | "ownerLocal"> {
  const { view } = metadata;
  const { transfer } = entry;
  const isMoving = transfer !== null && isTransferPending(view, entry, metadata.databaseNowMs());
  const owner = isMoving ? view.currentRegistration(transfer.toNodeId) : (view.ownerOf(entry)?.owner ?? null);
  if (owner === null || owner.name.nodeId === local.nodeId) {
    return { ownerNodeId: local.nodeId, ownerAdvertisedAddress: local.address, ownerLocal: true };
  }
  const { pico, durableStreams } = owner.addresses;
  return { ownerNodeId: owner.name.nodeId, ownerAdvertisedAddress: pico ?? durableStreams ?? "", ownerLocal: false };
}

function describeSource(view: View, { fork }: StreamEntry, isVisible: (name: string) => boolean): Description["fork"] {
  if (fork === null) return null;
  const name = view.streamById(fork.sourceId)?.name ?? null;
  const source = { streamId: fork.sourceId, offset: fork.offset };
  return name === null || isVisible(name) ? { name, ...source } : { name: null, isHidden: true, ...source };
}

function describeForks(
  view: View,
  entry: StreamEntry,
  isVisible: (name: string) => boolean,
): Pick<Description, "forks" | "hasHiddenForks"> {
  const items: Description["forks"]["items"] = [];
  let hiddenCount = 0;
  for (const { name, streamId, fork, isDeleted } of view.forksOf(entry.streamId)) {
    if (!isVisible(name)) hiddenCount += 1;
    else if (items.length < ADMIN_ITEMS_MAX) items.push({ name, streamId, offset: fork?.offset ?? 0, deleted: isDeleted });
  }
  return { forks: { count: entry.forkCount - hiddenCount, items }, ...(hiddenCount > 0 && { hasHiddenForks: true }) };
}

function describeObjects({ objects, coveringCount, isComplete }: StreamObjects): Description["objects"] {
  const items = objects.slice(0, ADMIN_ITEMS_MAX).map(({ object: { objectId, summary }, startOffset, endOffset }) => ({
    objectId,
    level: summary?.level ?? 0,
    startOffset,
    endOffset,
    bytes: summary?.sizeBytes ?? 0,
  }));
  return { coveringCount, isComplete: isComplete && items.length === objects.length, items };
}

function describeServing({ nextOffset, isClosed, waiterCount, producers }: SessionStats): NonNullable<Description["serving"]> {
  const items: NonNullable<Description["serving"]>["producers"]["items"] = [];
  for (const [id, { producerEpoch, lastSeq, lastUsedMs }] of producers) {
    if (items.length === ADMIN_ITEMS_MAX) break;
    items.push({ id, epoch: String(producerEpoch), lastSeq: String(lastSeq), lastUsedMs });
  }
  return { nextOffset, closed: isClosed, liveReads: waiterCount, producers: { count: producers.size, items } };
}

function kafkaTopicOf(view: View, { name, segment, isDeleted }: StreamEntry): string | null {
  if (segment === undefined) return isDeleted ? null : kafkaNameOf(name);
  const topic = view.topics.byId(segment.topicId);
  return topic?.scaling === null ? kafkaNameOf(topic.name) : null;
}
