/** What administrative tools ask for. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { utf8Encoder } from "../../../../src/lib/bytes.ts";
import { AUTH, issue, ok, ROOT } from "../../../services/auth/secure-cluster.ts";
import { createStream, fetchFrom, produce } from "../data/requests.ts";
import { type KafkaNode, startKafkaCluster, startKafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";

let node: KafkaNode;
let client: RawKafkaClient;

beforeAll(async () => {
  node = await startKafkaNode();
  client = await node.connect();
  await createStream(node, "b", { "pico-partitions": "3" });
  await createStream(node, "a");
  await createStream(node, "c", { "pico-partitions": "2" });
});
afterAll(() => node[Symbol.asyncDispose]());

async function sizes(asker: RawKafkaClient, topics: { topic: string; partitions: number[] }[] | null = null) {
  const { results } = await asker.request("DescribeLogDirs", 4, { topics });
  const entries = results[0]?.topics.flatMap(({ name, partitions }) =>
    partitions.map(({ partitionIndex, partitionSize }) => [`${name}-${partitionIndex}`, Number(partitionSize)] as const),
  );
  return Object.fromEntries(entries ?? []);
}

test.each([1, 2, 4, 2000])("DescribeTopicPartitions lists every partition once, in pages of %i", async (responsePartitionLimit) => {
  const seen: string[] = [];
  let cursor: { topicName: string; partitionIndex: number } | null = null;
  do {
    const page = await client.request("DescribeTopicPartitions", 0, { topics: [], responsePartitionLimit, cursor: cursor as null });
    const names = page.topics.flatMap(({ name, partitions }) => partitions.map(({ partitionIndex }) => `${name}-${partitionIndex}`));
    expect(names.length).toBeLessThanOrEqual(responsePartitionLimit);
    seen.push(...names);
    cursor = page.nextCursor;
  } while (cursor !== null);
  expect(seen).toEqual(["a-0", "b-0", "b-1", "b-2", "c-0", "c-1"]);
});

test("DescribeTopicPartitions reports a missing topic and does not create it", async () => {
  const { topics } = await client.request("DescribeTopicPartitions", 0, { topics: [{ name: "missing" }, { name: "a" }] });
  expect(topics).toMatchObject([
    { name: "a", partitions: [{ leaderId: 1, isrNodes: [1], eligibleLeaderReplicas: [] }] },
    { name: "missing", errorCode: ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION },
  ]);
});

test("DescribeLogDirs has the size of each partition that exists", async () => {
  await produce(client, "b", ["x".repeat(10_000)], { partition: 1 });
  const found = await sizes(client, [
    { topic: "b", partitions: [0, 1, 7] },
    { topic: "missing", partitions: [0] },
  ]);
  expect(found).toEqual({ "b-0": 0, "b-1": expect.closeTo(10_100, -2.3) });
});

test("DescribeLogDirs shows each partition on one broker", async () => {
  await using cluster = await startKafkaCluster();
  const nodes = [cluster.first, cluster.second];
  for (const [at, each] of nodes.entries()) await createStream(each, `on-${at}`);
  const found = await Promise.all(nodes.map(async (each) => Object.keys(await sizes(await each.connect()))));
  expect(found.flat().sort()).toEqual(["on-0-0", "on-1-0"]);
});

test("a token sees the sizes and partitions of only the topics that it covers", async () => {
  await using secure = await startKafkaNode({ auth: AUTH });
  for (const name of ["/acme/a", "/other/a"]) await ok(ROOT, secure.http.pico + name, { method: "PUT" });
  const token = await issue(secure.http, { ops: ["head"], audiences: ["kafka"], streams: [{ prefix: "/acme/" }] }, "acme");
  using asker = await secure.connect();
  await asker.request("SaslHandshake", 1, { mechanism: "PLAIN" });
  await asker.request("SaslAuthenticate", 2, { authBytes: utf8Encoder.encode(`\0acme\0${token}`) });
  expect([await sizes(asker), await sizes(asker, [{ topic: "other.a", partitions: [0] }])]).toEqual([{ "acme.a-0": 0 }, {}]);
  const describe = async (topics: { name: string }[]) => (await asker.request("DescribeTopicPartitions", 0, { topics })).topics;
  expect(await describe([])).toMatchObject([{ name: "acme.a" }]);
  expect(await describe([{ name: "other.a" }])).toMatchObject([{ errorCode: ERROR_CODES.TOPIC_AUTHORIZATION_FAILED, partitions: [] }]);
});

test("the ACL requests report that there is no authorizer", async () => {
  const disabled = { errorCode: ERROR_CODES.SECURITY_DISABLED };
  expect(await client.request("DescribeAcls", 3, {})).toMatchObject(disabled);
  expect((await client.request("CreateAcls", 3, { creations: [{}, {}] })).results).toMatchObject([disabled, disabled]);
  expect((await client.request("DeleteAcls", 3, { filters: [{}] })).filterResults).toMatchObject([disabled]);
});

test("_schemas is an ordinary topic, also over HTTP", async () => {
  await client.request("Metadata", 12, { topics: [{ name: "_schemas" }], allowAutoTopicCreation: true });
  expect(await produce(client, "_schemas", ["one"])).toBe(0);
  expect((await fetchFrom(client, { topic: "_schemas", offset: 0 })).values).toEqual(["one"]);
  expect(await (await fetch(`${node.http.pico}/_schemas?seq=0`)).text()).toContain("one");
  expect(await ok(null, `${node.http.pico}/_streams/_schemas`)).toMatchObject({ kafkaTopic: "_schemas" });
});

test.each(["__consumer_offsets", "__transaction_state"])("%s is created neither on first use nor on request", async (name) => {
  const created = await client.request("CreateTopics", 7, { topics: [{ name, numPartitions: 1, replicationFactor: 1 }] });
  expect(created.topics[0]?.errorCode).toBe(ERROR_CODES.INVALID_TOPIC_EXCEPTION);
  const { topics } = await client.request("Metadata", 12, { topics: [{ name }], allowAutoTopicCreation: true });
  expect(topics[0]?.errorCode).toBe(ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION);
});
