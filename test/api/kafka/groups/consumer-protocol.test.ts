/** Groups with `group.protocol=consumer`, on one node. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { encodeConsumerMessage } from "../../../../src/api/kafka/wire/consumer-protocol.ts";
import { NO_PARTITIONS } from "../../../../src/services/groups/classic/protocol.ts";
import { ok, send } from "../../../services/auth/secure-cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { KAFKA_ON_ANY_PORT, type KafkaNode, startKafkaNode } from "../support/nodes.ts";
import { GROUP, RawProducer, settledOffset } from "../transactions/producer.ts";
import { ConsumerClient, type HeartbeatFields, settle } from "./consumer-client.ts";
import { GroupClient } from "./group-client.ts";

setDefaultTimeout(120_000);

let node: KafkaNode;

beforeAll(async () => {
  node = await startKafkaNode({ kafka: { ...KAFKA_ON_ANY_PORT, sessionTimeoutMs: 300_000 } });
  await Promise.all([create("/t", 2), create("/left", 3), create("/right", 3)]);
});
afterAll(() => node[Symbol.asyncDispose]());

const create = (name: string, count: number) =>
  ok(null, node.http.pico + name, { method: "PUT", headers: { "pico-partitions": `${count}` } });
const clientOf = async (group: string) => new ConsumerClient(await node.connect(), group, "t");

async function memberOf(group: string, fields: HeartbeatFields = {}): Promise<ConsumerClient> {
  const member = await clientOf(group);
  member.groupInstanceId = fields.instanceId ?? null;
  expect([await member.enter(fields), await member.report()]).toEqual(["NONE", "NONE"]);
  return member;
}

test("a partition moves only after its holder has given it up, and the others stay", async () => {
  const [first, second] = [await memberOf("move"), await memberOf("move")];
  await first.beat();
  await first.beat();
  await second.beat();
  expect([first.partitions, second.partitions]).toEqual([[0], []]);
  expect(await first.listed()).toMatchObject({ groupType: "consumer", groupState: "Reconciling" });
  await first.report();
  await second.beat();
  expect([first.partitions, second.partitions, (await first.listed())?.groupState]).toEqual([[0], [1], "Stable"]);
  expect(await first.listed({ typesFilter: ["classic"] })).toBeUndefined();
});

test("a member gets a new partition only after it has given up the revoked one", async () => {
  const fields = (instanceId: string) => ({ serverAssignor: "range", instanceId });
  const leaving = await memberOf("swap", fields("a"));
  const staying = await memberOf("swap", fields("b"));
  await settle(leaving, staying);
  expect(staying.partitions).toEqual([1]);
  await leaving.beat({ memberEpoch: -1 });
  await memberOf("swap", fields("c"));
  await staying.beat();
  await staying.beat();
  expect(staying.partitions).toEqual([]);
  await staying.report();
  expect(staying.partitions).toEqual([0]);
});

test("a partition is not revoked while the member is still starting to read it", async () => {
  const first = await clientOf("starting");
  await first.enter();
  const second = await memberOf("starting");
  for (const member of [first, first, second]) await member.beat({ topicPartitions: [] });
  expect([first.partitions, second.partitions]).toEqual([[0, 1], []]);
  await settle(first, second);
  expect([first.partitions, second.partitions]).toEqual([[0], [1]]);
});

test("a lost response is sent again, and an older epoch is fenced", async () => {
  const first = await memberOf("lost");
  const { generationId: memberEpoch, assignment } = first;
  await memberOf("lost");
  await first.beat();
  first.assignment = assignment;
  expect([await first.beat({ memberEpoch }), first.partitions]).toEqual(["NONE", [0]]);
  await first.report();
  expect(await first.beat({ memberEpoch })).toBe("FENCED_MEMBER_EPOCH");
});

test.each([
  ["apache-kafka-java", 500],
  ["confluent-kafka-python", 5000],
])("%s waits for a partition with a heartbeat every %i ms", async (clientSoftwareName, intervalMs) => {
  await memberOf(clientSoftwareName);
  const waiting = await clientOf(clientSoftwareName);
  await waiting.connection.request("ApiVersions", 3, { clientSoftwareName, clientSoftwareVersion: "1" });
  await waiting.enter();
  expect(waiting.intervalMs).toBe(intervalMs);
});

test("a repeated join frees no partition", async () => {
  const [first, second] = [await memberOf("repeated"), await memberOf("repeated")];
  await first.enter();
  await second.beat();
  expect([first.partitions, second.partitions]).toEqual([[0, 1], []]);
});

test("a member that joins again keeps the partitions that it is starting to read again", async () => {
  const [first, second] = [await memberOf("again"), await memberOf("again")];
  await first.enter();
  for (const member of [first, second]) await member.beat({ topicPartitions: [] });
  expect([first.partitions, second.partitions]).toEqual([[0, 1], []]);
  await settle(first, second);
  expect([first.partitions, second.partitions]).toEqual([[0], [1]]);
});

test("a commit with an earlier epoch is accepted only for partitions that were held ever since", async () => {
  const first = await memberOf("commits");
  const earlier = { generationIdOrMemberEpoch: first.generationId };
  const second = await memberOf("commits");
  await first.beat();
  expect(await first.commit({ 1: 1 }, null, earlier)).toBe("NONE");
  await settle(first, second);
  await second.beat({ memberEpoch: -1 });
  await settle(first);
  expect([await first.commit({ 0: 2 }, null, earlier), await first.commit({ 1: 2 }, null, earlier)]).toEqual([
    "NONE",
    "STALE_MEMBER_EPOCH",
  ]);
  expect(await first.commit({ 0: 3, 1: 3 }, null, earlier)).toBe("STALE_MEMBER_EPOCH,STALE_MEMBER_EPOCH");
  expect([first.partitions, await second.commit({ 1: 3 }), await first.offsets()]).toEqual([[0, 1], "UNKNOWN_MEMBER_ID", "t/0=2:,t/1=1:"]);
});

test("a member that does not give up a partition in time is removed", async () => {
  const [first, second] = [await memberOf("slow", { rebalanceTimeoutMs: 1 }), await memberOf("slow")];
  await eventually("the member is removed", async () => (await first.beat()) === "UNKNOWN_MEMBER_ID");
  await second.beat();
  expect(second.partitions).toEqual([0, 1]);
});

test("a static member's partitions wait for its successor, unless an operator removes it", async () => {
  const [first, other] = [await memberOf("static", { instanceId: "a" }), await memberOf("static")];
  await settle(first, other);
  expect(await (await clientOf("static")).enter({ instanceId: "a" })).toBe("UNRELEASED_INSTANCE_ID");
  await first.beat({ memberEpoch: -2 });
  await settle(other);
  const successor = await memberOf("static", { instanceId: "a" });
  expect([successor.partitions, other.partitions, await first.beat({ memberEpoch: 1 })]).toEqual([[0], [1], "FENCED_INSTANCE_ID"]);
  await other.connection.request("LeaveGroup", 5, { groupId: "static", members: [{ memberId: "", groupInstanceId: "a" }] });
  await settle(other);
  expect(other.partitions).toEqual([0, 1]);
});

test("the range assignor keeps equal partition numbers together", async () => {
  const fields = { serverAssignor: "range", subscribedTopicNames: ["left", "right"] };
  const [first, second] = [
    await memberOf("range", { ...fields, instanceId: "a" }),
    await memberOf("range", { ...fields, instanceId: "b" }),
  ];
  await settle(first, second);
  expect([first.partitions.join(), second.partitions.join()]).toEqual(["0,1,0,1", "2,2"]);
  expect(await first.beat({ serverAssignor: "sticky" })).toBe("UNSUPPORTED_ASSIGNOR");
});

test("a pattern matches whole names, and follows new and deleted topics", async () => {
  const member = await memberOf("pattern", { subscribedTopicNames: [], subscribedTopicRegex: "t|logs\\..*" });
  expect(member.partitions).toEqual([0, 1]);
  await ok(null, `${node.http.pico}/logs/eu`, { method: "PUT" });
  await eventually("the stream is assigned", async () => (await member.beat()) === "NONE" && member.assignment.length === 2);
  await ok(null, `${node.http.pico}/logs/eu`, { method: "DELETE" });
  await member.beat();
  expect([member.partitions, (await member.listed())?.groupState]).toEqual([[0, 1], "Stable"]);
  await member.beat({ subscribedTopicRegex: "", subscribedTopicNames: ["left"] });
  expect(member.partitions).toEqual([]);
  await member.report();
  expect(member.partitions).toEqual([0, 1, 2]);
});

test("a pattern does not backtrack, and one that is invalid or costly creates no group", async () => {
  await create(`/${"a".repeat(200)}`, 1);
  expect((await memberOf("linear", { subscribedTopicRegex: "(a+)+b|a*" })).assignment).toHaveLength(2);
  const client = await clientOf("refused");
  for (const subscribedTopicRegex of ["(", "(?=a)", "a".repeat(3000), `(${"a?".repeat(900)}){1000}`, "(a?b?){1000}", "(?i)[A-\\x{1e000}]"])
    expect(await client.enter({ subscribedTopicRegex })).toBe("INVALID_REGULAR_EXPRESSION");
  expect(await client.listed()).toBeUndefined();
});

test("a member joins a classic group without partitions, and later gets them with their offsets", async () => {
  const classic = await new GroupClient(await node.connect(), "upgrade", "t").start();
  const consumer = await memberOf("upgrade");
  expect([consumer.partitions, await classic.heartbeat(), await classic.commit({ 0: 5 })]).toEqual([[], "NONE", "NONE"]);
  expect((await classic.describe()).members).toMatchObject([{ memberId: classic.memberId }, { memberId: consumer.memberId }]);
  expect([await classic.leave(), await consumer.beat(), consumer.partitions]).toEqual(["NONE", "NONE", [0, 1]]);
  expect([await consumer.offsets(), await consumer.commit({ 0: 6 })]).toEqual(["t/0=5:", "NONE"]);
  expect([(await classic.join()).error, (await classic.listed())?.groupType]).toEqual(["UNKNOWN_MEMBER_ID", "consumer"]);
});

test("a classic member joins without partitions, whatever its leader assigns, and later gets them in a rebalance", async () => {
  const consumer = await memberOf("downgrade");
  const classic = new GroupClient(await node.connect(), "downgrade", "t");
  expect((await classic.join()).error).toBe("NONE");
  expect((await classic.sync([[classic, [0, 1]]])).assignment.toBase64()).toBe(NO_PARTITIONS);
  expect([await classic.heartbeat(), await consumer.commit({ 0: 6 }), consumer.partitions]).toEqual(["NONE", "NONE", [0, 1]]);
  expect((await consumer.describeConsumers())?.members).toMatchObject([
    { memberId: consumer.memberId, memberType: 1 },
    { memberId: classic.memberId, memberType: 0, subscribedTopicNames: ["t"] },
  ]);
  const tool = new GroupClient(classic.connection, "downgrade", "t");
  expect([await tool.commit({ 0: 0 }), await tool.delete()]).toEqual(["UNKNOWN_MEMBER_ID", "NON_EMPTY_GROUP"]);
  await consumer.beat({ memberEpoch: -1 });
  expect([await classic.heartbeat(), (await classic.join()).error]).toEqual(["REBALANCE_IN_PROGRESS", "NONE"]);
  expect((await classic.sync([[classic, [0, 1]]])).assignment).toEqual(classic.assignmentOf([0, 1]));
  expect([await classic.offsets(), (await classic.listed())?.groupType]).toEqual(["t/0=6:", "classic"]);
});

test("members that are not consumers never share a group with the consumer protocol", async () => {
  const worker = async (group: string) => new GroupClient(await node.connect(), group, "t").join({ protocolType: "connect" });
  await memberOf("consumers");
  expect((await worker("consumers")).error).toBe("INCONSISTENT_GROUP_PROTOCOL");
  await worker("workers");
  expect(await (await clientOf("workers")).enter()).toBe("GROUP_ID_NOT_FOUND");
});

test("a classic newcomer's assignment keeps only the topics that no other member reads", async () => {
  const older = await memberOf("added");
  const newer = new GroupClient(await node.connect(), "added", "left");
  const metadata = encodeConsumerMessage("ConsumerProtocolSubscription", 0, { topics: ["left", "t"] });
  await newer.join({ protocols: [{ name: "range", metadata }] });
  await newer.join({ protocols: [{ name: "range", metadata }] });
  const left = { topic: "left", partitions: [0, 1, 2] };
  const bytesOf = (...assignedPartitions: (typeof left)[]) =>
    encodeConsumerMessage("ConsumerProtocolAssignment", 0, { assignedPartitions, userData: Uint8Array.of(7) });
  const { groupId, memberId, generationId } = newer;
  const assignments = [{ memberId, assignment: bytesOf(left, { topic: "t", partitions: [0, 1] }) }];
  const { assignment } = await newer.connection.request("SyncGroup", 3, { groupId, memberId, generationId, assignments });
  expect([assignment.toHex(), await newer.commit({ 0: 0 })]).toEqual([bytesOf(left).toHex(), "NONE"]);
  expect((await older.describeConsumers())?.members).toMatchObject([
    { assignment: { topicPartitions: [{ topicName: "t" }] } },
    { assignment: { topicPartitions: [{ topicName: "left", partitions: [0, 1, 2] }] } },
  ]);
});

test("a static member changes its protocol without waiting for its session to end", async () => {
  const startClassic = async () => Object.assign(new GroupClient(await node.connect(), "switch", "t"), { groupInstanceId: "a" }).start();
  await startClassic();
  const consumer = await memberOf("switch", { instanceId: "a" });
  expect(consumer.partitions).toEqual([0, 1]);
  await consumer.beat({ memberEpoch: -2 });
  const classic = await startClassic();
  expect((await classic.sync()).assignment).toEqual(classic.assignmentOf([0, 1]));
});

test("HTTP and both of Kafka's requests describe the group, which can be reset and deleted once it is empty", async () => {
  const member = await memberOf("shown", { rackId: "eu-1" });
  const { memberId } = member;
  const url = `${node.http.pico}/_groups/shown`;
  expect(await ok(null, url)).toMatchObject({ kind: "kafka", state: "Stable", units: [{ memberId }, { memberId }] });
  expect(await member.describe()).toMatchObject({ protocolData: "uniform", members: [{ memberAssignment: member.assignmentOf([0, 1]) }] });
  const assignment = { topicPartitions: [{ topicName: "t", partitions: [0, 1] }] };
  expect((await member.describeConsumers())?.members).toMatchObject([
    { memberId, rackId: "eu-1", assignment, targetAssignment: assignment },
  ]);
  const tool = new GroupClient(member.connection, "shown", "t");
  expect([await tool.commit({ 0: 0 }), await tool.deleteOffset(0)]).toEqual(["UNKNOWN_MEMBER_ID", "GROUP_SUBSCRIBED_TO_TOPIC"]);
  expect((await send(null, url, { method: "DELETE" })).status).toBe(409);
  await member.beat({ memberEpoch: -1 });
  expect([await tool.commit({ 0: 0 }), (await tool.listed())?.groupType, await tool.delete()]).toEqual(["NONE", "consumer", "NONE"]);
});

test("a transaction's offsets are fenced by the member's epoch", async () => {
  await create("/orders", 1);
  const member = await memberOf(GROUP, { subscribedTopicNames: ["orders"] });
  const claim = { memberId: member.memberId, generationIdOrMemberEpoch: member.generationId };
  const producer = new RawProducer(member.connection, 2);
  await producer.init();
  await member.beat({ subscribedTopicNames: ["t"] });
  expect(await producer.sendOffset(1, claim)).toBe("NONE");
  await member.report();
  expect([await producer.sendOffset(2, claim), await producer.end("commit")]).toEqual(["ILLEGAL_GENERATION", "NONE"]);
  expect(await settledOffset(member.connection)).toBe(1);
});
