/** Tokens and Kafka groups. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import type { ScopeInput } from "../../../../src/domain/auth/scope.ts";
import { utf8Encoder } from "../../../../src/lib/bytes.ts";
import { AUTH, issue, ok, ROOT } from "../../../services/auth/secure-cluster.ts";
import { type KafkaNode, startKafkaNode } from "../support/nodes.ts";
import { ConsumerClient } from "./consumer-client.ts";
import { GroupClient } from "./group-client.ts";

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

test("a token without read can use no group", async () => {
  const client = await clientWith({ ...under("/"), ops: ["append"] }, "g", "acme.orders");
  expect([(await client.find()).error, (await client.join()).error, await client.offsets()]).toEqual(Array(3).fill(DENIED));
});

test("a token must cover the topics that it names, and a group whose name is a path", async () => {
  const client = await clientWith(under("/acme/"), "named", "other.orders");
  expect([(await client.join()).error, (await client.describe()).groupState]).toEqual([DENIED, "Dead"]);
  expect([await client.commit({ 0: 1 }), await client.offsets([0])]).toEqual(Array(2).fill("TOPIC_AUTHORIZATION_FAILED"));
  expect((await new GroupClient(client.connection, "/other/g", "acme.orders").join()).error).toBe(DENIED);
});

test("a token cannot use a group that has other topics", async () => {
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
