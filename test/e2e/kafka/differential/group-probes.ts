/** Random requests about a group that never wait and never change its members. */
import { subscriptionTo } from "../../../api/kafka/groups/group-client.ts";
import type { Response } from "./peer.ts";
import type { Session } from "./session.ts";

export interface Member {
  /** An alias, which each peer translates. */
  memberId: string;
  readonly groupInstanceId: string | null;
  subscription: Uint8Array;
}

export interface GroupState {
  readonly groupId: string;
  readonly topic: string;
  /** No member subscribes to it. */
  readonly otherTopic: string;
  readonly members: readonly Member[];
  readonly formerMembers: readonly Member[];
  readonly generationId: number;
  readonly isRebalancing: boolean;
  readonly hasUnnamedMember?: boolean;
}

const PROBES = [
  heartbeat,
  commit,
  commit,
  commit,
  fetchOffsets,
  fetchOffsets,
  describe,
  list,
  find,
  deleteOffsets,
  deleteGroup,
  sync,
  badJoin,
  badLeave,
];

export async function probeGroup(session: Session, group: GroupState, count: number): Promise<void> {
  for (let i = 0; i < count; i++) await session.random.pick(PROBES)(session, group);
}

function pickGroupId(session: Session, { groupId }: GroupState): string {
  return session.mostly(groupId, `${groupId}-unused`);
}

/** `hasInstanceId` tells whether the request's version has that field. */
function pickClaim(session: Session, group: GroupState, hasInstanceId: boolean) {
  const stranger = { memberId: "stranger", groupInstanceId: null };
  const others = [stranger, { memberId: "", groupInstanceId: null }, ...group.formerMembers];
  const { memberId, groupInstanceId } = session.random.pick(group.members.length > 0 && session.chance(0.75) ? group.members : others);
  const current = memberId === "" ? -1 : group.generationId;
  return {
    groupId: pickGroupId(session, group),
    memberId,
    groupInstanceId: hasInstanceId ? session.mostly(groupInstanceId, null, "no-such-instance") : null,
    generationId: session.mostly(current, current - 1, current + 5, -1),
  };
}

function pickPartitions(session: Session, { topic, otherTopic }: GroupState): { name: string; indexes: number[] } {
  const name = session.mostly(session.random.pick([topic, topic, otherTopic]), `${topic}-missing`);
  return { name, indexes: session.mostly(session.random.pick([[0], [1], [0, 1]]), [7], []) };
}

async function heartbeat(session: Session, group: GroupState): Promise<void> {
  const version = session.versionOf("Heartbeat");
  await session.send("Heartbeat", pickClaim(session, group, version >= 3), { version });
}

async function commit(session: Session, group: GroupState): Promise<void> {
  const version = session.versionOf("OffsetCommit");
  const { generationId, ...claim } = pickClaim(session, group, version >= 7);
  const { name, indexes } = pickPartitions(session, group);
  const partitions = indexes.map((partitionIndex) => ({
    partitionIndex,
    committedOffset: session.mostly<number | bigint>(session.random.below(100), 0, -1, -2, 2 ** 53 - 1, 2n ** 62n),
    committedLeaderEpoch: session.mostly(-1, 0),
    committedMetadata: session.mostly(session.random.pick([null, "", "note é"]), "x".repeat(4096), "x".repeat(4097)),
  }));
  await session.send("OffsetCommit", { ...claim, generationIdOrMemberEpoch: generationId, topics: [{ name, partitions }] }, { version });
}

async function fetchOffsets(session: Session, group: GroupState): Promise<void> {
  const version = session.versionOf("OffsetFetch");
  const { name, indexes } = pickPartitions(session, group);
  const topics = version >= 2 && session.chance(0.5) ? null : [{ name, partitionIndexes: indexes }];
  const one = { groupId: pickGroupId(session, group), topics };
  await session.send("OffsetFetch", version >= 8 ? { groups: [one] } : one, { version });
}

async function describe(session: Session, group: GroupState): Promise<void> {
  if (group.hasUnnamedMember === true) return;
  const version = session.versionOf("DescribeGroups");
  const note = group.isRebalancing ? "rebalancing" : "";
  const includeAuthorizedOperations = version >= 3 && session.chance(0.3);
  await session.send("DescribeGroups", { groups: [pickGroupId(session, group)], includeAuthorizedOperations }, { version, note });
}

async function list(session: Session, { groupId, generationId, isRebalancing }: GroupState): Promise<void> {
  // Kafka lists a new group only once it has stored it.
  if (isRebalancing && generationId <= 1) return;
  const version = session.versionOf("ListGroups");
  const statesFilter = version >= 4 ? session.random.pick([[], ["Stable"], ["empty"], ["PreparingRebalance", "CompletingRebalance"]]) : [];
  const typesFilter = version >= 5 ? session.random.pick([[], ["classic"], ["Consumer"]]) : [];
  const own = (response: Response<"ListGroups">) => ({ ...response, groups: response.groups.filter((each) => each.groupId === groupId) });
  const exchange = session.start("ListGroups", { statesFilter, typesFilter }, { version });
  await session.finish(exchange, ({ ours, kafka }) => ({ ours: own(ours), kafka: own(kafka) }));
}

async function find(session: Session, { groupId }: GroupState): Promise<void> {
  const version = session.versionOf("FindCoordinator");
  await session.send("FindCoordinator", version >= 4 ? { coordinatorKeys: [groupId, `${groupId}-unused`] } : { key: groupId }, { version });
}

async function deleteOffsets(session: Session, group: GroupState): Promise<void> {
  const { name, indexes } = pickPartitions(session, group);
  const topics = [{ name, partitions: indexes.map((partitionIndex) => ({ partitionIndex })) }];
  await session.send("OffsetDelete", { groupId: pickGroupId(session, group), topics });
}

async function deleteGroup(session: Session, group: GroupState): Promise<void> {
  await session.send("DeleteGroups", { groupsNames: [pickGroupId(session, group)] });
}

async function sync(session: Session, group: GroupState): Promise<void> {
  const version = session.versionOf("SyncGroup");
  const claim = pickClaim(session, group, version >= 3);
  // During a rebalance, a valid sync would wait for the leader's, or be it.
  const generationId = group.isRebalancing ? group.generationId + 5 : claim.generationId;
  const protocol = { protocolType: session.mostly("consumer", "connect"), protocolName: session.mostly("range", "sticky") };
  await session.send("SyncGroup", { ...claim, generationId, ...protocol }, { version });
}

async function badJoin(session: Session, { groupId, topic, members }: GroupState): Promise<void> {
  const metadata = subscriptionTo(topic);
  const timeouts = { sessionTimeoutMs: 300_000, rebalanceTimeoutMs: 300_000 };
  const valid = { groupId, ...timeouts, protocolType: "consumer", protocols: [{ name: "range", metadata }] };
  const always = [{ memberId: "stranger" }, { groupId: "" }, { sessionTimeoutMs: 1 }, { sessionTimeoutMs: 2 ** 31 - 1 }];
  const withMembers = [{ protocolType: "connect" }, { protocols: [{ name: "sticky", metadata }] }, { protocols: [] }, { protocolType: "" }];
  await session.send("JoinGroup", { ...valid, ...session.random.pick<object>(members.length > 0 ? [...always, ...withMembers] : always) });
}

async function badLeave(session: Session, group: GroupState): Promise<void> {
  const version = session.versionOf("LeaveGroup");
  const { memberId, groupInstanceId } = session.random.pick([{ memberId: "stranger", groupInstanceId: null }, ...group.formerMembers]);
  const identity = version >= 3 ? { members: [{ memberId, groupInstanceId }] } : { memberId };
  await session.send("LeaveGroup", { groupId: pickGroupId(session, group), ...identity }, { version });
}
