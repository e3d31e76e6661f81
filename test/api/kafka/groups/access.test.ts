/** Tokens and Kafka groups. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { decodeConsumerMessage, encodeConsumerMessage } from "../../../../src/api/kafka/wire/consumer-protocol.ts";
import type { ScopeInput } from "../../../../src/domain/auth/scope.ts";
import { utf8Encoder } from "../../../../src/lib/bytes.ts";
import { AUTH, issue, ok, ROOT, statusOf } from "../../../services/auth/secure-cluster.ts";
import { type KafkaNode, startKafkaNode } from "../support/nodes.ts";
import { ConsumerClient, settle } from "./consumer-client.ts";
import { errorName, GroupClient, subscriptionTo } from "./group-client.ts";

setDefaultTimeout(120_000);

const DENIED = "GROUP_AUTHORIZATION_FAILED";

let node: KafkaNode;
let tokenCount = 0;

beforeAll(async () => {
  node = await startKafkaNode({ auth: AUTH });
  for (const name of ["/acme/orders", "/other/orders"])
    await ok(ROOT, node.http.pico + name, { method: "PUT", headers: { "pico-partitions": "2" } });
});
afterAll(() => node[Symbol.asyncDispose]());

async function clientWith(scope: ScopeInput, group: string, topic: string): Promise<GroupClient> {
  const id = `reader-${++tokenCount}`;
  const token = await issue(node.http, { ops: ["read"], audiences: ["kafka"], ...scope }, id);
  const connection = await node.connect();
  await connection.request("SaslHandshake", 1, { mechanism: "PLAIN" });
  const { errorCode } = await connection.request("SaslAuthenticate", 2, { authBytes: utf8Encoder.encode(`\0${id}\0${token}`) });
  expect(errorCode).toBe(0);
  return new GroupClient(connection, group, topic);
}

const under = (prefix: string): ScopeInput => ({ streams: [{ prefix }] });
const topicsOf = ({ metadata }: { readonly metadata: Uint8Array }) =>
  decodeConsumerMessage("ConsumerProtocolSubscription", metadata).topics;
const offering = (...topics: string[]) => ({ protocols: [{ name: "range", metadata: subscriptionTo(...topics) }] });

async function consumerOf(scope: ScopeInput, group: string): Promise<ConsumerClient> {
  return new ConsumerClient((await clientWith(scope, group, "")).connection, group, "acme.orders");
}

test("a token without read can use no group", async () => {
  const client = await clientWith({ ...under("/"), ops: ["append"] }, "g", "acme.orders");
  expect([(await client.find()).error, (await client.join()).error, await client.offsets()]).toEqual(Array(3).fill(DENIED));
});

test("a token must cover the topics that it names, and a group whose name is a path", async () => {
  const client = await clientWith(under("/acme/"), "named", "other.orders");
  expect([await client.commit({ 0: 1 }), await client.offsets([0])]).toEqual(Array(2).fill("TOPIC_AUTHORIZATION_FAILED"));
  expect((await client.describe()).groupState).toBe("Dead");
  expect((await client.join()).members.map(topicsOf)).toEqual([[]]);
  expect((await new GroupClient(client.connection, "/other/g", "acme.orders").join()).error).toBe(DENIED);
});

test("a token cannot use a group that has only other topics", async () => {
  const member = await (await clientWith(under("/other/"), "taken", "other.orders")).start();
  const client = await clientWith(under("/acme/"), "taken", "acme.orders");
  expect([(await client.join()).error, (await client.describe()).error, await client.commit({ 0: 1 })]).toEqual(Array(3).fill(DENIED));
  Object.assign(client, { memberId: member.memberId, generationId: member.generationId });
  expect([await client.leave(), await client.offsets(), await client.deleteOffset(0), await client.delete()]).toEqual(
    Array(4).fill(DENIED),
  );
  expect([await client.listed(), await member.heartbeat()]).toEqual([undefined, "NONE"]);
});

test("an automatic prefix applies to the group and its topics", async () => {
  const member = await (await clientWith({ ...under("/acme/"), autoPrefixStreams: true }, "workers", "orders")).start();
  expect([await member.commit({ 1: 2 }), await member.offsets(), (await member.listed())?.groupState]).toEqual([
    "NONE",
    "orders/1=2:",
    "Stable",
  ]);
  const { members } = await ok(ROOT, `${node.http.pico}/_groups/${encodeURIComponent("/acme/workers")}`);
  expect(members).toMatchObject([{ subscription: ["/acme/orders"], assignment: ["/acme/orders?partition=0", "/acme/orders?partition=1"] }]);
});

test("no two group ids mean one group under an automatic prefix", async () => {
  const { connection } = await clientWith({ ...under("/acme/"), autoPrefixStreams: true }, "", "orders");
  const clients = ["twin", "/twin", "/acme/twin"].map((groupId) => new GroupClient(connection, groupId, "orders"));
  for (const [at, client] of clients.entries()) await client.commit({ 0: at });
  for (const [at, client] of clients.entries()) {
    expect([await client.offsets(), (await client.listed())?.groupId]).toEqual([`orders/0=${at}:`, client.groupId]);
  }
});

test("a viewer sees a group and its offsets, and changes nothing", async () => {
  await (await clientWith(under("/"), "viewed", "acme.orders")).commit({ 0: 1 });
  const viewer = await clientWith({ ...under("/"), ops: ["view"] }, "viewed", "acme.orders");
  const changes = [(await viewer.join()).error, await viewer.commit({ 0: 2 }), await viewer.deleteOffset(0), await viewer.delete()];
  expect(changes).toEqual(Array(4).fill(DENIED));
  expect([(await viewer.find()).error, (await viewer.describe()).groupState, (await viewer.listed())?.groupState]).toEqual([
    "NONE",
    "Empty",
    "Empty",
  ]);
  expect([await viewer.offsets(), await viewer.offsets([0])]).toEqual(Array(2).fill("acme.orders/0=1:"));
});

test("with the consumer protocol, a pattern matches only what the token covers", async () => {
  const consumerWith = async (prefix: string, group: string) =>
    new ConsumerClient((await clientWith(under(prefix), group, "")).connection, group, "other.orders");
  const [wide, narrow, intruder] = [
    await consumerWith("/", "all"),
    await consumerWith("/acme/", "own"),
    await consumerWith("/acme/", "all"),
  ];
  expect(await narrow.enter()).toBe("TOPIC_AUTHORIZATION_FAILED");
  const pattern = { subscribedTopicNames: [], subscribedTopicRegex: "(acme|other)\\.orders" };
  expect([await wide.enter(pattern), await narrow.enter(pattern), await intruder.enter(pattern)]).toEqual(["NONE", "NONE", DENIED]);
  expect([wide.assignment.length, narrow.assignment.length, (await intruder.describeConsumers())?.members]).toEqual([2, 1, []]);
});

test("a token for a prefix lists a group of its topics, whose name has no such prefix", async () => {
  const client = await clientWith(under("/acme/"), "billing", "acme.orders");
  await client.commit({ 0: 1 });
  const stranger = await clientWith(under("/other/"), "billing", "other.orders");
  expect([(await client.listed())?.groupState, await stranger.listed()]).toEqual(["Empty", undefined]);
});

const BOTH = ["acme.orders", "other.orders"];

describe("a consumer of a topic that it reads and one that it only writes", () => {
  const scope: ScopeInput = { streams: [{ prefix: "/acme/" }, { prefix: "/other/", ops: ["append"] }] };
  const subscriptionsIn = async (group: string) =>
    (await ok(ROOT, `${node.http.pico}/_groups/${group}`)).members.map(({ subscription }: { subscription: string[] }) => subscription);

  test("joins with the classic protocol, and its group does not count as a reader of the second", async () => {
    const client = await clientWith(scope, "mixed-classic", "acme.orders");
    const joined = await client.join(offering(...BOTH));
    expect([joined.error, joined.members.map(topicsOf)]).toEqual(["NONE", [BOTH]]);
    expect([(await client.sync([[client, [0, 1]]])).error, await client.commit({ 0: 1 })]).toEqual(["NONE", "NONE"]);
    expect(await subscriptionsIn("mixed-classic")).toEqual([["/acme/orders"]]);
  });

  test("finds its positions in both, and only the Fetch of the second fails", async () => {
    const writer = await clientWith(scope, "mixed-positions", "other.orders");
    expect([await writer.offsets([0]), await writer.commit({ 0: 1 })]).toEqual(["other.orders/0=-1:", "TOPIC_AUTHORIZATION_FAILED"]);
    const topics = BOTH.map((name) => ({ name, partitions: [{ partitionIndex: 0, timestamp: -2 }] }));
    const listed = await writer.connection.request("ListOffsets", 5, { replicaId: -1, topics });
    expect(listed.topics.map(({ partitions }) => errorName(partitions[0]?.errorCode))).toEqual(["NONE", "NONE"]);
    const wanted = BOTH.map((topic) => ({ topic, partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1000 }] }));
    const { responses } = await writer.connection.request("Fetch", 11, { topics: wanted });
    const errors = Object.fromEntries(responses.map(({ topic, partitions }) => [topic, errorName(partitions[0]?.errorCode)]));
    expect(errors).toEqual({ "acme.orders": "NONE", "other.orders": "TOPIC_AUTHORIZATION_FAILED" });
  });

  test("is assigned both with the consumer protocol, but takes no partition of the second from a member that reads it", async () => {
    const [writer, reader] = [await consumerOf(scope, "mixed-consumer"), await consumerOf(under("/"), "mixed-consumer")];
    expect(await writer.enter({ subscribedTopicNames: BOTH })).toBe("NONE");
    expect(await reader.enter({ subscribedTopicNames: ["other.orders"] })).toBe("NONE");
    await settle(writer, reader);
    expect([writer.partitions, reader.partitions]).toEqual([
      [0, 1, 0, 1],
      [0, 1],
    ]);
    expect((await subscriptionsIn("mixed-consumer")).sort()).toEqual([["/acme/orders"], ["/other/orders"]]);
    await writer.beat({ subscribedTopicNames: ["acme.orders"] });
    expect(writer.partitions).toEqual([0, 1]);
  });

  test("is refused with the consumer protocol if it subscribes only to the second", async () => {
    const writer = await consumerOf(scope, "mixed-alone");
    expect(await writer.enter({ subscribedTopicNames: ["other.orders"] })).toBe("TOPIC_AUTHORIZATION_FAILED");
  });
});

describe("a group with an old offset in a topic that the token does not cover", () => {
  async function commitIn(group: string, ...topics: string[]): Promise<void> {
    const { connection } = await clientWith(under("/"), group, "");
    for (const topic of topics) await new GroupClient(connection, group, topic).commit({ 0: 1 });
  }

  test("serves the token's topics with both protocols, and shows and deletes nothing of the other", async () => {
    await commitIn("old", ...BOTH);
    const member = await (await clientWith(under("/acme/"), "old", "acme.orders")).start();
    expect([await member.commit({ 0: 2 }), await member.offsets()]).toEqual(["NONE", "acme.orders/0=2:"]);
    expect([(await member.describe()).groupState, await member.leave(), await member.delete()]).toEqual(["Stable", "NONE", DENIED]);
    const consumer = await consumerOf(under("/acme/"), "old");
    expect([await consumer.enter(), consumer.partitions]).toEqual(["NONE", [0, 1]]);
  });

  test("serves a token that covers none of its topics, with both protocols", async () => {
    for (const group of ["moved", "moved-consumer"]) await commitIn(group, "other.orders");
    const member = await (await clientWith(under("/acme/"), "moved", "acme.orders")).start();
    expect([await member.commit({ 0: 2 }), await member.offsets()]).toEqual(["NONE", "acme.orders/0=2:"]);
    const consumer = await consumerOf(under("/acme/"), "moved-consumer");
    expect([await consumer.enter(), consumer.partitions]).toEqual(["NONE", [0, 1]]);
  });

  test("serves such a token without a join too", async () => {
    await commitIn("moved-assigned", "other.orders");
    const client = await clientWith(under("/acme/"), "moved-assigned", "acme.orders");
    expect([await client.offsets([0]), await client.commit({ 0: 1 }), await client.commit({ 0: 2 })]).toEqual([
      "acme.orders/0=-1:",
      "NONE",
      "NONE",
    ]);
  });

  test("lets only a member move the offsets in the token's own topic", async () => {
    await commitIn("stopped", ...BOTH);
    const client = await clientWith(under("/acme/"), "stopped", "acme.orders");
    expect([await client.commit({ 0: 2 }), await client.deleteOffset(0), await client.offsets()]).toEqual([
      DENIED,
      DENIED,
      "acme.orders/0=1:",
    ]);
  });

  test("does not let the token fill a stopped Kafka group with members that Kafka's cannot join", async () => {
    await commitIn("kafka-only", ...BOTH);
    const token = await issue(node.http, { ...under("/acme/"), ops: ["read"], audiences: ["pico"] }, "http-reader");
    const request = { method: "POST", body: { subscription: ["/acme/orders"] } };
    expect(await statusOf(token, `${node.http.pico}/_groups/kafka-only/members`, request)).toBe(403);
    const client = await clientWith(under("/acme/"), "kafka-only", "acme.orders");
    expect((await client.join({ protocolType: "connect" })).error).toBe(DENIED);
  });

  test("tells a member that it has been removed, so that it joins again", async () => {
    await commitIn("removed", ...BOTH);
    const member = await (await clientWith(under("/acme/"), "removed", "acme.orders")).start();
    const { memberId, generationId } = member;
    await member.leave();
    Object.assign(member, { memberId, generationId });
    expect([await member.heartbeat(), await member.commit({ 0: 2 })]).toEqual(Array(2).fill("UNKNOWN_MEMBER_ID"));
  });
});

describe("a classic leader whose token does not cover another member's topic", () => {
  const partitionsIn = ({ assignment }: { readonly assignment: Uint8Array }) =>
    assignment.length === 0 ? [] : decodeConsumerMessage("ConsumerProtocolAssignment", assignment).assignedPartitions;
  const clientOf = (tenant: string, group: string) =>
    clientWith({ ...under(`/${tenant}/`), consumerGroups: [{ exact: group }] }, group, `${tenant}.orders`);

  /** Returns the partitions of the leader, and then those of a second member that joins with this metadata. */
  async function rebalance(group: string, metadata: Uint8Array) {
    const leader = await (await clientOf("acme", group)).start();
    const other = await clientOf("other", group);
    const joining = other.join({ protocols: [{ name: "range", metadata }] });
    await leader.awaitHeartbeat("REBALANCE_IN_PROGRESS");
    expect([(await leader.join()).leader, (await joining).error]).toEqual([leader.memberId, "NONE"]);
    return [await leader.sync([[leader, [0, 1]]]), await other.sync()].map(partitionsIn);
  }

  test.each([[[]], [[1]]])("leaves that topic to the coordinator, if the member holds the partitions %j", async (partitions) => {
    const ownedPartitions = [{ topic: "other.orders", partitions }];
    const metadata = encodeConsumerMessage("ConsumerProtocolSubscription", 1, { topics: ["other.orders"], ownedPartitions });
    expect(await rebalance(`disjoint-${partitions.length}`, metadata)).toMatchObject([
      [{ topic: "acme.orders", partitions: [0, 1] }],
      [{ topic: "other.orders", partitions: [0, 1] }],
    ]);
  });
});

describe("a member that adds a topic", () => {
  test("leads a classic group, whose other member goes on", async () => {
    const narrow = await (await clientWith(under("/acme/"), "added", "acme.orders")).start();
    const wide = await clientWith(under("/"), "added", "acme.orders");
    const joining = wide.join(offering(...BOTH));
    await narrow.awaitHeartbeat("REBALANCE_IN_PROGRESS");
    const rejoined = await narrow.join();
    expect([rejoined.error, rejoined.leader]).toEqual(["NONE", (await joining).memberId]);
    await wide.sync([[narrow, [0]]]);
    expect([(await narrow.sync()).error, await narrow.commit({ 0: 1 })]).toEqual(["NONE", "NONE"]);

    const named = await clientWith({ ...under("/acme/"), consumerGroups: [{ exact: "added" }] }, "added", "acme.orders");
    const members = [wide, narrow].map(({ memberId }) => ({ memberId }));
    const left = await named.connection.request("LeaveGroup", 4, { groupId: "added", members });
    expect(left.members.map(({ errorCode }) => errorName(errorCode))).toEqual([DENIED, "NONE"]);
  });

  test("does not show that topic to a leader whose token does not cover it", async () => {
    const narrow = await clientWith(under("/acme/"), "hidden", "acme.orders");
    await narrow.join(offering("acme.orders", "acme.own"));
    await narrow.sync([[narrow, [0]]]);
    const joining = (await clientWith(under("/"), "hidden", "acme.orders")).join(offering(...BOTH));
    await narrow.awaitHeartbeat("REBALANCE_IN_PROGRESS");
    const { members } = await narrow.join(offering("acme.orders", "acme.own"));
    expect(members.map(topicsOf)).toEqual([["acme.orders", "acme.own"], ["acme.orders"]]);
    expect([(await joining).error, (await narrow.describe()).error]).toEqual(["NONE", DENIED]);
    expect((await narrow.sync([[narrow, [0]]])).error).toBe("NONE");
  });

  test("keeps new members without that topic out if it has read it from the start, unless their token names the group", async () => {
    const wide = await consumerOf(under("/"), "added-first");
    await wide.enter({ subscribedTopicNames: BOTH });
    const stranger = await consumerOf(under("/acme/"), "added-first");
    expect([await stranger.enter(), await stranger.commit({ 0: 1 }), await stranger.deleteOffset(0)]).toEqual(Array(3).fill(DENIED));
    const named = await consumerOf({ ...under("/acme/"), consumerGroups: [{ exact: "added-first" }] }, "added-first");
    expect(await named.enter()).toBe("NONE");
  });

  test("lets a member without that topic restart, with the consumer protocol", async () => {
    const [narrow, wide] = [await consumerOf(under("/acme/"), "restart"), await consumerOf(under("/"), "restart")];
    expect([await narrow.enter(), await wide.enter()]).toEqual(["NONE", "NONE"]);
    await settle(narrow, wide);
    await wide.beat({ subscribedTopicNames: BOTH });
    await narrow.beat({ memberEpoch: -1 });
    const restarted = await consumerOf(under("/acme/"), "restart");
    expect([await restarted.commit({ 0: 1 }), await restarted.enter()]).toEqual([DENIED, "NONE"]);
  });

  test("lets a member without that topic restart, with the classic protocol", async () => {
    await (await (await clientWith(under("/acme/"), "restart-classic", "acme.orders")).start()).leave();
    const wide = await clientWith(under("/"), "restart-classic", "acme.orders");
    await wide.join(offering(...BOTH));
    await wide.sync([[wide, [0, 1]]]);
    const joining = (await clientWith(under("/acme/"), "restart-classic", "acme.orders")).join();
    await wide.awaitHeartbeat("REBALANCE_IN_PROGRESS");
    expect([(await wide.join(offering(...BOTH))).error, (await joining).error]).toEqual(["NONE", "NONE"]);
  });

  test("cannot be replaced through its instance id by a token without that topic", async () => {
    const wide = await clientWith(under("/"), "added-static", "acme.orders");
    const narrow = await clientWith(under("/acme/"), "added-static", "acme.orders");
    await wide.start();
    await wide.leave();
    wide.memberId = "";
    for (const client of [wide, narrow]) client.groupInstanceId = "first";
    await wide.join(offering(...BOTH));
    await wide.sync([[wide, [0, 1]]]);
    expect([(await narrow.join()).error, await wide.heartbeat()]).toEqual([DENIED, "NONE"]);
  });

  test("does not end the others with the consumer protocol", async () => {
    const [narrow, wide] = [await consumerOf(under("/acme/"), "added-consumer"), await consumerOf(under("/"), "added-consumer")];
    expect([await narrow.enter(), await wide.enter({ subscribedTopicNames: BOTH })]).toEqual(["NONE", "NONE"]);
    await settle(narrow, wide);
    expect([await narrow.report(), narrow.partitions.length > 0]).toEqual(["NONE", true]);
    expect(await narrow.commit({ [narrow.partitions[0] ?? 0]: 1 })).toBe("NONE");
    expect(errorName((await narrow.describeConsumers())?.errorCode)).toBe(DENIED);
  });
});
