import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { brokerIdOf } from "../../../../src/api/kafka/brokers.ts";
import { streamNameOf, topicNameOf } from "../../../../src/api/kafka/topic-names.ts";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import { NODE_ID_MAX, NODE_ID_MIN } from "../../../../src/domain/limits.ts";
import { ok } from "../../../services/auth/secure-cluster.ts";
import { silentLog } from "../../../support/silent-log.ts";
import { buildBatch, textRecord } from "../support/batches.ts";
import { KAFKA_ON_ANY_PORT, type KafkaNode, startKafkaCluster, startKafkaNode } from "../support/nodes.ts";

const { NONE, INVALID_TOPIC_EXCEPTION: INVALID, UNKNOWN_TOPIC_OR_PARTITION: UNKNOWN } = ERROR_CODES;

async function describeTopic(node: KafkaNode, name: string, allowAutoTopicCreation = true) {
  using client = await node.connect();
  const [topic] = (await client.request("Metadata", 12, { topics: [{ name }], allowAutoTopicCreation })).topics;
  return { ...topic, leaders: topic?.partitions.map(({ leaderId }) => leaderId) };
}

async function produce(node: KafkaNode, name: string, value: string) {
  using client = await node.connect();
  const topicData = [{ name, partitionData: [{ index: 0, records: buildBatch([textRecord(value)]) }] }];
  return (await client.request("Produce", 9, { acks: -1, topicData })).responses[0]?.partitionResponses[0]?.errorCode;
}

test("names map one to one, and some streams have none", () => {
  for (const topic of ["orders", "orders.eu", "a..b", ".a", "a.", "_x-1", "...", "x".repeat(249)]) {
    expect(topicNameOf(streamNameOf(topic))).toBe(topic);
  }
  for (const topic of ["", ".", "..", "a/b", "a b", "é", "a\n", "_sys", "_groups.g", "x".repeat(250)]) {
    expect(() => streamNameOf(topic)).toThrow("invalid topic name");
  }
  for (const name of ["/", "//", "/a.b", "/a b", "/_sys/x", "partition 1 of /a"]) expect(topicNameOf(name)).toBeNull();
});

test("broker ids are never negative", () => {
  expect([0, 7, NODE_ID_MAX, -1].map(brokerIdOf)).toEqual([0, 7, NODE_ID_MAX, 1_000_000_001]);
  expect(brokerIdOf(NODE_ID_MIN)).toBeGreaterThanOrEqual(0);
});

test("a topic is created on first use, and both HTTP protocols read its records", async () => {
  await using node = await startKafkaNode();
  expect((await describeTopic(node, "orders.eu", false)).errorCode).toBe(UNKNOWN);
  const created = await Promise.all([1, 2, 3].map(() => describeTopic(node, "orders.eu")));
  expect(created.map(({ errorCode, leaders }) => [errorCode, leaders])).toEqual(Array(3).fill([NONE, [1]]));
  expect(await produce(node, "orders.eu", "héllo")).toBe(NONE);
  const events = (await fetch(`${node.http.pico}/orders/eu?seq=0&live=sse`)).body?.getReader();
  let text = "";
  while (!text.includes('"body')) text += new TextDecoder().decode((await events?.read())?.value);
  await events?.cancel();
  expect(text).toContain('"body":"héllo"');
  expect(await ok(null, `${node.http.durableStreams}/orders/eu?offset=-1`)).toBe("héllo");
  expect((await ok(null, `${node.http.admin}/admin/streams/orders/eu`)).kafkaTopic).toBe("orders.eu");
  expect((await ok(null, `${node.http.admin}/admin/nodes`)).nodes[0].kafkaAddress).toBe(node.bootstrap);
  expect((await ok(null, `${node.http.admin}/admin/activity`)).kafka).toMatchObject({ requests: 5, errors: 1 });
  expect(await ok(null, `${node.http.admin}/kafka/NOTICE`)).toContain("Apache Kafka");
});

test("only topics that Kafka can use are listed, and an advertised address replaces the bound one", async () => {
  const kafka = { ...KAFKA_ON_ANY_PORT, createsTopics: false, advertised: { host: "kafka.example.com", port: 19092 } };
  await using node = await startKafkaNode({ kafka });
  const put = (name: string, headers = {}) => ok(null, node.http.pico + name, { method: "PUT", headers });
  await Promise.all([
    put("/plain"),
    put("/a.log"),
    put("/parts", { "pico-partitions": "3" }),
    put("/elastic", { "pico-segments": "1..4" }),
  ]);
  const client = await node.connect();
  const { topics, brokers } = await client.request("Metadata", 0, { topics: [] });
  expect(topics.map(({ name, partitions }) => `${name} ${partitions.length}`)).toEqual(["parts 3", "plain 1"]);
  expect(brokers).toMatchObject([{ nodeId: 1, host: "kafka.example.com", port: 19092 }]);
  expect(await client.request("DescribeCluster", 2, {})).toMatchObject({ clusterId: "test", controllerId: 1, brokers: [{ port: 19092 }] });
  const named = await Promise.all(["elastic", "_sys.x", "missing"].map((name) => describeTopic(node, name)));
  expect(named.map(({ errorCode }) => errorCode)).toEqual([INVALID, INVALID, UNKNOWN]);
  const configs = await Promise.all(["a.log", "parts", "elastic"].map((name) => ok(null, `${node.http.pico}/_streams/${name}`)));
  expect(configs.map(({ kafkaTopic }) => kafkaTopic)).toEqual([null, "parts", null]);
});

test.each([true, false])("the reason for refusing a topic is logged, with automatic creation %p", async (mayCreate) => {
  const warnings: unknown[] = [];
  await using node = await startKafkaNode({}, { ...silentLog, warn: (_message, fields) => void warnings.push(fields) });
  expect((await describeTopic(node, "a b", mayCreate)).errorCode).toBe(INVALID);
  expect(warnings).toContainEqual({ topic: "a b", reason: expect.stringContaining("invalid topic name") });
});

test("a node takes a free port only in place of the default one", async () => {
  await using first = await startKafkaNode();
  const kafka = { ...KAFKA_ON_ANY_PORT, listen: { host: "127.0.0.1", port: first.port } };
  await expect(startKafkaNode({ kafka })).rejects.toThrow("the address is in use");
  await using second = await startKafkaNode({ kafka: { ...kafka, isPortOptional: true } });
  expect((await (await second.connect()).request("Metadata", 12, { topics: [] })).brokers).toMatchObject([{ port: second.port }]);
  expect(second.port).not.toBe(first.port);
});

describe("two nodes", () => {
  let cluster: Awaited<ReturnType<typeof startKafkaCluster>>;
  beforeAll(async () => {
    cluster = await startKafkaCluster();
  }, 180_000);
  afterAll(() => cluster[Symbol.asyncDispose](), 60_000);

  test("any node changes, grows and deletes a stream that another one owns", async () => {
    const { first, second } = cluster;
    const client = await first.connect();
    const [{ topicId }] = await Promise.all([describeTopic(second, "kept"), describeTopic(second, "doomed")]);
    const configs = [{ name: "retention.ms", value: "60000" }];
    const results = [
      ...(await client.request("IncrementalAlterConfigs", 1, { resources: [{ resourceType: 2, resourceName: "kept", configs }] }))
        .responses,
      ...(await client.request("CreatePartitions", 3, { topics: [{ name: "kept", count: 2 }] })).results,
      ...(await client.request("DeleteTopics", 5, { topicNames: ["doomed"] })).responses,
    ];
    expect(results.map(({ errorMessage }) => errorMessage)).toEqual([null, null, null]);
    expect(await describeTopic(first, "kept")).toMatchObject({ topicId, leaders: [2, 2] });
    expect((await ok(null, `${first.http.pico}/_streams/kept`)).retentionMs).toBe(60_000);
    expect((await describeTopic(first, "doomed", false)).errorCode).toBe(UNKNOWN);
  }, 180_000);

  test("the leader follows a transfer, and then a stop", async () => {
    const { first, second } = cluster;
    expect((await describeTopic(first, "moving")).leaders).toEqual([1]);
    expect((await describeTopic(second, "moving")).leaders).toEqual([1]);
    expect(await produce(second, "moving", "a")).toBe(ERROR_CODES.NOT_LEADER_OR_FOLLOWER);
    await ok(null, `${first.http.admin}/admin/nodes/2`, { method: "POST", body: { slots: 1 } });
    await ok(null, `${first.http.admin}/admin/transfer`, { method: "POST", body: { stream: "/moving", toNode: 2 } });
    for (const node of [first, second]) expect((await describeTopic(node, "moving")).leaders).toEqual([2]);
    expect([await produce(second, "moving", "b"), await produce(first, "moving", "c")]).toEqual([NONE, ERROR_CODES.NOT_LEADER_OR_FOLLOWER]);
    await second[Symbol.asyncDispose]();
    expect((await describeTopic(first, "moving")).leaders).toEqual([1]);
    expect(await produce(first, "moving", "d")).toBe(NONE);
  }, 180_000);
});
