/** What a token needs for transactions, and what operators see of them. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import type { ScopeInput } from "../../../../src/domain/auth/scope.ts";
import { utf8Encoder } from "../../../../src/lib/bytes.ts";
import { AUTH, issue, ok, ROOT } from "../../../services/auth/secure-cluster.ts";
import { type KafkaNode, startKafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";
import { errorNameOf, RawProducer, readSettled } from "./producer.ts";

setDefaultTimeout(180_000);

const DENIED = "TRANSACTIONAL_ID_AUTHORIZATION_FAILED";

let node: KafkaNode;
let tokenCount = 0;

beforeAll(async () => {
  node = await startKafkaNode({ auth: AUTH });
  for (const name of ["/acme/orders", "/other/orders"]) await ok(ROOT, node.http.pico + name, { method: "PUT" });
});
afterAll(() => node[Symbol.asyncDispose]());

async function clientWith(prefix: string, scope: ScopeInput = {}): Promise<RawKafkaClient> {
  const id = `token${++tokenCount}`;
  const token = await issue(node.http, { ops: ["append", "read"], audiences: ["kafka"], streams: [{ prefix }], ...scope }, id);
  const client = await node.connect();
  await client.request("SaslHandshake", 1, { mechanism: "PLAIN" });
  await client.request("SaslAuthenticate", 2, { authBytes: utf8Encoder.encode(`\0${id}\0${token}`) });
  return client;
}

async function listedIds(client: RawKafkaClient): Promise<string[]> {
  return (await client.request("ListTransactions", 1, {})).transactionStates.map(({ transactionalId }) => transactionalId);
}

test("an id needs append, and one with a slash must be covered", async () => {
  expect(await new RawProducer(await clientWith("/acme/", { ops: ["read"] }), 2).init()).toBe(DENIED);
  const client = await clientWith("/acme/");
  expect(await new RawProducer(client, 2, "/other/t").init()).toBe(DENIED);
  expect(errorNameOf((await client.request("FindCoordinator", 3, { key: "/other/t", keyType: 1 })).errorCode)).toBe(DENIED);
  const producer = new RawProducer(client, 1, "/acme/named");
  expect(await producer.init()).toBe("NONE");
  expect(await producer.add([0], "other.orders")).toEqual(["TOPIC_AUTHORIZATION_FAILED"]);
});

test("a token for other streams can neither fence an id nor see it, and an abort by force needs trim", async () => {
  const [client, stranger] = [await clientWith("/acme/"), await clientWith("/other/")];
  const producer = new RawProducer(client, 2, "shared");
  await producer.init();
  await producer.send("a", 0, client, "acme.orders");
  expect(await new RawProducer(stranger, 2, "shared").init()).toBe(DENIED);
  const described = await stranger.request("DescribeTransactions", 0, { transactionalIds: ["shared"] });
  expect(errorNameOf(described.transactionStates[0]?.errorCode)).toBe(DENIED);
  expect(await listedIds(stranger)).toEqual([]);
  const marker = { ...producer.identity, topics: [{ name: "acme.orders", partitionIndexes: [0] }] };
  const { markers } = await client.request("WriteTxnMarkers", 1, { markers: [marker] });
  expect(errorNameOf(markers[0]?.topics[0]?.partitions[0]?.errorCode)).toBe("TOPIC_AUTHORIZATION_FAILED");

  const listFor = async (prefix: string) => {
    const token = await issue(node.http, { ops: ["cluster_read"], audiences: ["admin"], streams: [{ prefix }] }, `token${++tokenCount}`);
    return (await fetch(`${node.http.admin}/admin/transactions`, { headers: { authorization: `Bearer ${token}` } })).json();
  };
  const open = { transactionalId: "shared", state: "open", streams: ["/acme/orders"] };
  expect(await listFor("/acme/")).toMatchObject({ transactions: [open], transactionCount: 1, complete: true });
  expect(await listFor("/other/")).toMatchObject({ transactions: [], transactionCount: 0 });

  expect(await producer.end("abort")).toBe("NONE");
  expect(await readSettled(client, 0, "acme.orders")).toEqual([]);
  expect(await new RawProducer(stranger, 2, "shared").init()).toBe(DENIED);
});

test("an abort by force needs trim on every topic of the transaction", async () => {
  const client = await clientWith("/");
  const producer = new RawProducer(client, 1, "two topics");
  await producer.init();
  expect([await producer.send("a", 0, client, "acme.orders"), await producer.add([0], "other.orders")]).toEqual(["NONE", ["NONE"]]);
  const abortWith = async (prefix: string) => {
    const marker = { ...producer.identity, topics: [{ name: "acme.orders", partitionIndexes: [0] }] };
    const { markers } = await (await clientWith(prefix, { ops: ["trim"] })).request("WriteTxnMarkers", 1, { markers: [marker] });
    return errorNameOf(markers[0]?.topics[0]?.partitions[0]?.errorCode);
  };
  expect(await abortWith("/acme/")).toBe("TOPIC_AUTHORIZATION_FAILED");
  expect(await producer.send("b", 0, client, "acme.orders")).toBe("NONE");
  expect(await abortWith("/")).toBe("NONE");
  expect(await readSettled(client, 0, "acme.orders")).toEqual([]);
});

test.each([1, 2] as const)("in version %i, a token for other streams cannot write with an id whose epoch it knows", async (protocol) => {
  const [client, stranger] = [await clientWith("/acme/"), await clientWith("/other/")];
  const producer = new RawProducer(client, protocol, `known ${protocol}`);
  await producer.init();
  const intrude = async () => {
    const intruder = Object.assign(new RawProducer(stranger, protocol), producer.identity);
    const body = { ...intruder.identity, groupId: "theirs" };
    const topics = [{ name: "other.orders", partitions: [{ partitionIndex: 0, committedOffset: 0 }] }];
    const response = await stranger.request("TxnOffsetCommit", protocol === 2 ? 5 : 3, { ...body, topics });
    return [await intruder.produce("b", 0, stranger, "other.orders"), errorNameOf(response.topics[0]?.partitions[0]?.errorCode)];
  };
  expect(await producer.send("a", 0, client, "acme.orders")).toBe("NONE");
  expect(await intrude()).toEqual([DENIED, DENIED]);
  expect(await producer.end("abort")).toBe("NONE");
  expect(await intrude()).toEqual([DENIED, DENIED]);
  expect(await producer.init()).toBe("NONE");
});

test("tokens with automatic prefixes have ids of their own", async () => {
  const producers: RawProducer[] = [];
  for (const prefix of ["/acme/", "/other/"]) {
    const producer = new RawProducer(await clientWith(prefix, { autoPrefixStreams: true }), 2);
    await producer.init();
    expect([await producer.send(prefix), await producer.sendOffset(1)]).toEqual(["NONE", "NONE"]);
    producers.push(producer);
  }
  for (const producer of producers) expect(await producer.end("commit")).toBe("NONE");
  for (const { coordinator } of producers.slice(1))
    expect([await readSettled(coordinator), await listedIds(coordinator)]).toEqual([["/other/"], ["t"]]);
});
