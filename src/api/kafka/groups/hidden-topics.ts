/**
 * Assigns the topics of a classic group that its leader's token does not cover.
 *
 * The leader is not told of them, and could not look up their partitions. Nobody would read them, so the coordinator adds them to the
 * leader's assignment. A cooperative member goes on reading during a rebalance, so it keeps the partitions that it says it holds.
 */

import type { ClassicGroup, ClassicMember, MemberShare } from "../../../services/groups/classic/protocol.ts";
import { metadataFor } from "../../../services/groups/classic/selection.ts";
import { streamNameOf } from "../topic-names.ts";
import { decodeConsumerMessage, encodeConsumerMessage } from "../wire/consumer-protocol.ts";
import { fromOpaque, orNothing, toOpaque } from "./consumer-bytes.ts";
import type { GroupCall } from "./group-call.ts";

interface Partition {
  readonly topic: string;
  readonly partition: number;
  readonly streamId: number;
}

/** A member, with its part in the hidden topics. */
interface Reader {
  readonly memberId: string;
  readonly topics: readonly string[];
  /** The numbers of the partitions that it holds, by topic. */
  readonly held: ReadonlyMap<string, ReadonlySet<number>>;
  readonly assigned: Partition[];
}

/** `call` is the leader's, and `shares` are what it has assigned, by member id. */
export function withHiddenTopics(call: GroupCall, group: ClassicGroup, shares: ReadonlyMap<string, MemberShare>): Map<string, MemberShare> {
  const readers = group.members.flatMap((member) => orNothing(() => toReader(call, member, group.protocolName)));
  const topics = new Set(readers.flatMap((reader) => reader.topics));
  for (const topic of topics) {
    const subscribers = readers.filter((reader) => reader.topics.includes(topic));
    const streamIds = call.context.partitions.find(streamNameOf(topic, call.client.grant))?.streamIds ?? [];
    for (const [partition, streamId] of streamIds.entries()) {
      const holder = subscribers.find(({ held }) => held.get(topic)?.has(partition));
      (holder ?? leastBusy(subscribers)).assigned.push({ topic, partition, streamId });
    }
  }
  const completed = new Map(shares);
  for (const { memberId, assigned } of readers) completed.set(memberId, extendShare(shares.get(memberId), topics, assigned));
  return completed;
}

/** Returns nothing for a member without hidden topics. */
function toReader({ client: { grant } }: GroupCall, member: ClassicMember, protocolName: string | null): Reader[] {
  const hidden = new Set(member.subscription.filter((name) => grant?.covers(name) === false));
  if (hidden.size === 0) return [];
  const offer = decodeConsumerMessage("ConsumerProtocolSubscription", fromOpaque(metadataFor(member, protocolName)));
  const topics = offer.topics.filter((topic) => orNothing(() => [streamNameOf(topic, grant)]).some((name) => hidden.has(name)));
  const held = new Map(offer.ownedPartitions.map(({ topic, partitions }) => [topic, new Set(partitions)]));
  return [{ memberId: member.memberId, topics, held, assigned: [] }];
}

function leastBusy(readers: readonly Reader[]): Reader {
  return readers.reduce((least, reader) => (reader.assigned.length < least.assigned.length ? reader : least));
}

function extendShare(share: MemberShare | undefined, hiddenTopics: ReadonlySet<string>, added: readonly Partition[]): MemberShare {
  const [given] = orNothing(() => [decodeConsumerMessage("ConsumerProtocolAssignment", fromOpaque(share?.assignment ?? ""))]);
  const assignedPartitions = given?.assignedPartitions.filter(({ topic }) => !hiddenTopics.has(topic)) ?? [];
  for (const [topic, partitions] of Map.groupBy(added, (each) => each.topic)) {
    assignedPartitions.push({ topic, partitions: partitions.map(({ partition }) => partition) });
  }
  // Every version of an assignment has the same fields.
  const bytes = encodeConsumerMessage("ConsumerProtocolAssignment", 0, { ...given, assignedPartitions });
  return { assignment: toOpaque(bytes), assigned: [...(share?.assigned ?? []), ...added.map(({ streamId }) => streamId)] };
}
