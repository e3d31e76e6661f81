/**
 * A group with `group.protocol=consumer`. The servers number epochs differently, and take different steps to the same assignment. So
 * the members report until both groups are stable before anything is compared. They use `range`, which leaves the server no choice.
 */
import { eventually } from "../../../support/eventually.ts";
import type { Outcome, Peer, Request } from "./peer.ts";
import type { Session } from "./session.ts";

const STEPS = 14;
const INSTANCE_IDS = ["a", "b", "c"];
const FUTURE_EPOCH = 1_000_000;

type Heartbeat = Request<"ConsumerGroupHeartbeat">;

interface Member {
  readonly claim: { readonly groupId: string; readonly memberId: string; readonly instanceId: string };
  /** What each server has last told it. */
  readonly states: Map<Peer, Pick<Heartbeat, "memberEpoch" | "topicPartitions">>;
}

export async function playConsumerGroup(session: Session): Promise<void> {
  const { random, prefix: groupId } = session;
  const topics = [`${groupId}-x`, `${groupId}-y`];
  for (const topic of topics) await session.createTopic(topic, 1 + random.below(5));
  const members = new Map<string, Member>();
  for (let step = 0; step < STEPS; step++) {
    const instanceId = random.pick(INSTANCE_IDS);
    const member = members.get(instanceId);
    const subscribedTopicNames = session.chance(0.6) ? topics : [random.pick(topics)];
    const join = { memberEpoch: 0, rebalanceTimeoutMs: 300_000, serverAssignor: "range", subscribedTopicNames, topicPartitions: [] };
    const action = random.pick(["leave", "restart", "subscribe", "err", "err"]);
    if (member === undefined || action === "restart") {
      if (member !== undefined) await beat(session, member, { memberEpoch: -2 });
      const joining: Member = { claim: { groupId, memberId: `member-${step}`, instanceId }, states: new Map() };
      members.set(instanceId, joining);
      await beat(session, joining, { ...join, rackId: `rack-${instanceId}` });
    } else if (action === "leave") {
      members.delete(instanceId);
      await beat(session, member, { memberEpoch: -1 });
    } else await beat(session, member, action === "subscribe" ? { subscribedTopicNames } : random.pick(mistakes(join)));
    for (const peer of Object.values(session.peers)) await settle(peer, groupId, [...members.values()]);
    await probe(session, members.get(instanceId), random.pick(topics));
  }
  await session.send("DeleteGroups", { groupsNames: [groupId] });
}

function mistakes(join: Heartbeat): Heartbeat[] {
  return [
    { memberEpoch: FUTURE_EPOCH },
    { memberEpoch: -3 },
    { memberId: "stranger" },
    { memberId: "stranger", instanceId: null },
    { instanceId: "stranger" },
    { serverAssignor: "unknown" },
    { subscribedTopicRegex: "(" },
    { ...join, memberId: "twin" },
    { ...join, rebalanceTimeoutMs: -1 },
    { ...join, topicPartitions: null },
    { ...join, subscribedTopicNames: null },
  ];
}

/** Each peer replaces this name with the epoch that its server has given the member. */
function epochOf({ claim, states }: Member): number {
  const alias = `epoch of ${claim.memberId}`;
  for (const [peer, { memberEpoch }] of states) peer.nameInRequests(memberEpoch, alias);
  return alias as unknown as number;
}

async function beat(session: Session, member: Member, fields: Heartbeat): Promise<void> {
  const version = session.versionOf("ConsumerGroupHeartbeat", fields.subscribedTopicRegex ? 1 : 0);
  const exchange = session.start("ConsumerGroupHeartbeat", { ...member.claim, memberEpoch: epochOf(member), ...fields }, { version });
  const outcomes = await exchange.outcomes;
  for (const side of ["ours", "kafka"] as const) remember(member, session.peers[side], outcomes[side]);
  await session.finish(exchange, (responses) => without(responses, /^(memberEpoch|heartbeatIntervalMs|assignment)$/));
}

function remember({ states }: Member, peer: Peer, outcome: Outcome<"ConsumerGroupHeartbeat">): void {
  if (typeof outcome === "string" || outcome.errorCode !== 0) return;
  const topicPartitions = outcome.assignment?.topicPartitions ?? states.get(peer)?.topicPartitions ?? [];
  states.set(peer, { memberEpoch: outcome.memberEpoch, topicPartitions });
}

function settle(peer: Peer, groupId: string, members: readonly Member[]): Promise<void> {
  return eventually("the group is stable", async () => {
    for (const member of members)
      remember(member, peer, await peer.request("ConsumerGroupHeartbeat", 1, { ...member.claim, ...member.states.get(peer) }));
    const described = await peer.request("ConsumerGroupDescribe", 1, { groupIds: [groupId] });
    return typeof described !== "string" && /Stable|Empty/.test(described.groups[0]?.groupState ?? "");
  });
}

async function probe(session: Session, member: Member | undefined, name: string): Promise<void> {
  const { random, prefix: groupId } = session;
  const description = session.start("ConsumerGroupDescribe", { groupIds: [groupId, `${groupId}-missing`] });
  await session.finish(description, (responses) => without(responses, /Epoch$/));
  const memberId = member === undefined ? "" : session.mostly(member.claim.memberId, "stranger");
  const generationIdOrMemberEpoch = member === undefined ? -1 : session.mostly(epochOf(member), FUTURE_EPOCH);
  const topics = [{ name, partitions: [{ partitionIndex: 0, committedOffset: random.below(100) }] }];
  await session.send("OffsetCommit", { groupId, memberId, generationIdOrMemberEpoch, topics }, { version: 9 });
  if (session.chance(0.3)) await session.send("OffsetDelete", { groupId, topics });
  await session.send("OffsetFetch", { groups: [{ groupId, topics: null }] }, { version: 9 });
}

/** Also sorts the lists that Kafka takes from sets. */
function without<Value>(responses: Value, fields: RegExp): Value {
  return JSON.parse(JSON.stringify(responses), (field, value) => {
    if (fields.test(field)) return undefined;
    return Array.isArray(value) ? value.toSorted((left, right) => JSON.stringify(left).localeCompare(JSON.stringify(right))) : value;
  });
}
