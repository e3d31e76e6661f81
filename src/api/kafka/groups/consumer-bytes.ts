/** Reads which streams a consumer's opaque bytes name, for tokens and operators, and writes such bytes for HTTP members. */

import { GROUP_UNITS_MAX } from "../../../domain/limits.ts";
import { EMPTY_BYTES } from "../../../lib/bytes.ts";
import { PicoError } from "../../../lib/errors.ts";
import { liveEntry, sourceName } from "../../../metadata/live-entry.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import {
  type ClassicMember,
  type MemberShare,
  NO_PARTITIONS,
  type Opaque,
  type TopicFilter,
} from "../../../services/groups/classic/protocol.ts";
import { streamNameOf, topicNameOf } from "../topic-names.ts";
import { consumerVersionOf, decodeConsumerMessage, encodeConsumerMessage } from "../wire/consumer-protocol.ts";
import { KafkaError } from "../wire/errors.ts";
import type { GroupCall } from "./group-call.ts";

export const CONSUMER_PROTOCOL_TYPE = "consumer";

export function toOpaque(bytes: Uint8Array): Opaque {
  return bytes.toBase64();
}

export function fromOpaque(opaque: Opaque): Uint8Array {
  return Uint8Array.fromBase64(opaque);
}

/** The absolute names in the metadata of a join, sorted, without those that the token may not read. A Fetch reports those. */
export function subscribedNames({ access, client: { grant } }: GroupCall, metadata: readonly Uint8Array[]): string[] {
  const topics = new Set(metadata.flatMap((bytes) => orNothing(() => decodeConsumerMessage("ConsumerProtocolSubscription", bytes).topics)));
  if (topics.size > GROUP_UNITS_MAX) {
    throw new PicoError(
      "capacity_exceeded",
      `a member subscribes to ${topics.size} topics, the limit is ${GROUP_UNITS_MAX}; use several groups`,
    );
  }
  const names = [...topics].flatMap((topic) => orNothing(() => [streamNameOf(topic, grant)]));
  return names.filter((name) => access.allowsStream(name)).sort();
}

/** Returns a member's metadata without the topics that the token may not know of. It is the same object if there are none. */
export function withoutHiddenTopics(metadata: Uint8Array, grant: Grant | null): Uint8Array {
  if (grant === null || grant.coversAllStreams) return metadata;
  const [decoded] = orNothing(() => [decodeConsumerMessage("ConsumerProtocolSubscription", metadata)]);
  if (decoded === undefined) return metadata;
  const isKnown = (topic: string): boolean => orNothing(() => [streamNameOf(topic, grant)]).every((name) => grant.covers(name));
  const topics = decoded.topics.filter(isKnown);
  const ownedPartitions = decoded.ownedPartitions.filter(({ topic }) => isKnown(topic));
  if (topics.length === decoded.topics.length && ownedPartitions.length === decoded.ownedPartitions.length) return metadata;
  // A sticky assignor keeps the names of topics in the user data too.
  const narrowed = { ...decoded, topics, ownedPartitions, userData: EMPTY_BYTES };
  return encodeConsumerMessage("ConsumerProtocolSubscription", consumerVersionOf(metadata), narrowed);
}

/** The stream ids of the partitions in an assignment that exist, and that the token may read. */
export function assignedStreamIds({ access, context, client: { grant } }: GroupCall, assignment: Uint8Array): number[] {
  const streamIds = orNothing(() =>
    decodeConsumerMessage("ConsumerProtocolAssignment", assignment).assignedPartitions.flatMap(({ topic, partitions }) => {
      const name = streamNameOf(topic, grant);
      const found = access.allowsStream(name) ? context.partitions.find(name) : null;
      return partitions.flatMap((partition) => found?.streamIds[partition] ?? []);
    }),
  );
  return [...new Set(streamIds)];
}

/** Returns the share with only the topics that pass, or null if its bytes are not an assignment. */
export function narrowShare(call: GroupCall, share: MemberShare, mayRead: TopicFilter): MemberShare | null {
  const [decoded] = orNothing(() => [decodeConsumerMessage("ConsumerProtocolAssignment", fromOpaque(share.assignment))]);
  if (decoded === undefined) return null;
  const kept = decoded.assignedPartitions.filter(({ topic }) => orNothing(() => [streamNameOf(topic, call.client.grant)]).every(mayRead));
  if (kept.length === decoded.assignedPartitions.length) return share;
  if (kept.length === 0) return { assignment: NO_PARTITIONS, assigned: [] };
  // Every version of an assignment has the same fields.
  const bytes = encodeConsumerMessage("ConsumerProtocolAssignment", 0, { ...decoded, assignedPartitions: kept });
  return { assignment: toOpaque(bytes), assigned: assignedStreamIds(call, bytes) };
}

/** The coordinator passes on bytes that it cannot read, and names that are not topics, as Kafka's does. */
export function orNothing<Item>(read: () => readonly Item[]): readonly Item[] {
  try {
    return read();
  } catch (error) {
    if (error instanceof KafkaError) return [];
    throw error;
  }
}

export interface TopicPartitions {
  readonly topic: string;
  /** The stream id of partition 0. */
  readonly id: number;
  /** Ascending. */
  readonly partitions: readonly { readonly partition: number; readonly streamId: number }[];
}

/** Leaves out the streams that Kafka clients cannot name. */
export function partitionsOf(view: View, streamIds: Iterable<number>, grant: Grant | null): TopicPartitions[] {
  const entries = [...streamIds].flatMap((streamId) => liveEntry(view, streamId) ?? []);
  return [...Map.groupBy(entries, (entry) => sourceName(view, entry))].flatMap(([name, segments]) => {
    const topic = topicNameOf(name, grant);
    if (topic === null || view.topics.byName(name)?.scaling) return [];
    const partitions = segments.map(({ streamId, segment }) => ({ partition: segment?.segmentId ?? 0, streamId }));
    const id = view.topics.byName(name)?.topicId ?? segments[0]?.streamId ?? 0;
    return [{ topic, id, partitions: partitions.sort((left, right) => left.partition - right.partition) }];
  });
}

/** What a member would have sent and received with the classic protocol, so that Kafka's tools can show it. */
export function consumerBytesOf(view: View, { subscription, assigned }: ClassicMember, grant: Grant | null) {
  const topics = subscription.flatMap((name) => topicNameOf(name, grant) ?? []);
  const assignedPartitions = partitionsOf(view, assigned, grant).map(({ topic, partitions }) => ({
    topic,
    partitions: partitions.map(({ partition }) => partition),
  }));
  return {
    memberMetadata: encodeConsumerMessage("ConsumerProtocolSubscription", 0, { topics }),
    memberAssignment: encodeConsumerMessage("ConsumerProtocolAssignment", 0, { assignedPartitions }),
  };
}
