import { afterAll, beforeAll, expect, test } from "bun:test";
import { ERROR_CODES, type KafkaErrorName } from "../../../../src/api/kafka/wire/errors.ts";
import type { CreateTopicsRequestCreatableTopic } from "../../../../src/api/kafka/wire/messages.ts";
import { ok } from "../../../services/auth/secure-cluster.ts";
import { deleteRecords, listOffset, produce } from "../data/requests.ts";
import { textRecord } from "../support/batches.ts";
import { KAFKA_ON_ANY_PORT, type KafkaNode, startKafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";
import { KAFKA_TOPIC_CONFIG_DEFAULTS } from "../support/topic-config-defaults.ts";

const TOPIC = 2;
const BROKER = 4;
let node: KafkaNode;
let client: RawKafkaClient;

beforeAll(async () => {
  node = await startKafkaNode();
  client = await node.connect();
});
afterAll(() => node[Symbol.asyncDispose]());

type NewTopic = Partial<CreateTopicsRequestCreatableTopic>;

const configs = (values: Record<string, string | null>) => Object.entries(values).map(([name, value]) => ({ name, value }));

async function create(topic: NewTopic, validateOnly = false) {
  return (await client.request("CreateTopics", 7, { topics: [{ numPartitions: -1, replicationFactor: -1, ...topic }], validateOnly }))
    .topics[0];
}

async function overridesOf(resourceName: string) {
  const [result] = (await client.request("DescribeConfigs", 4, { resources: [{ resourceType: TOPIC, resourceName }] })).results;
  return result?.configs.filter(({ configSource }) => configSource === 1).map(({ name, value }) => `${name}=${value}`);
}

const listed = async () => (await client.request("Metadata", 12, { topics: null })).topics.map(({ name }) => name);

test("a topic with the name of a queue is refused with an error that applications do not ignore", async () => {
  const url = `${node.http.pico}/_sys/queues/emails`;
  await ok(null, url, { method: "PUT", body: {} });
  const refusal = { errorCode: ERROR_CODES.INVALID_TOPIC_EXCEPTION, errorMessage: expect.stringContaining('jobs of queue "emails"') };
  expect(await create({ name: "emails" })).toMatchObject(refusal);
  await ok(null, url, { method: "DELETE" });
});

test("a queue stops trimming its source after retention.ms=-1, but not after a reset of that config", async () => {
  const url = `${node.http.pico}/_sys/queues/kept`;
  await ok(null, url, { method: "PUT", body: {} });
  const resource = { resourceType: TOPIC, resourceName: "kept" };
  await client.request("AlterConfigs", 2, { resources: [{ ...resource, configs: configs({ "retention.bytes": "-1" }) }] });
  expect(await ok(null, url)).toMatchObject({ trim: true });
  await client.request("IncrementalAlterConfigs", 1, { resources: [{ ...resource, configs: configs({ "retention.ms": "-1" }) }] });
  expect(await ok(null, url)).toMatchObject({ trim: false });
  await ok(null, url, { method: "DELETE" });
});

test.each([
  ["cleanup.policy", "compact"],
  ["pico.protected", "true"],
])("a queue stops trimming its source after %s=%s", async (config, value) => {
  const url = `${node.http.pico}/_sys/queues/kept-${value}`;
  await ok(null, url, { method: "PUT", body: {} });
  const resource = { resourceType: TOPIC, resourceName: `kept-${value}` };
  await client.request("IncrementalAlterConfigs", 1, { resources: [{ ...resource, configs: configs({ [config]: value }) }] });
  expect(await ok(null, url)).toMatchObject({ trim: false });
  await ok(null, url, { method: "PATCH", body: { protected: false } });
  await ok(null, url, { method: "DELETE" });
});

test.each([1, 3])("a topic with %i partitions is created, changed, grown and deleted", async (numPartitions) => {
  const name = `life.${numPartitions}`;
  const resource = { resourceType: TOPIC, resourceName: name };
  const common = configs({ "retention.ms": "5000", "cleanup.policy": "delete", "segment.bytes": "52428800", "min.insync.replicas": "2" });
  const { topicId = "", ...created } = { ...(await create({ name, numPartitions, replicationFactor: 3, configs: common })) };
  expect(created).toMatchObject({ errorCode: 0, numPartitions, replicationFactor: 1 });
  expect((await create({ name }))?.errorCode).toBe(ERROR_CODES.TOPIC_ALREADY_EXISTS);

  await client.request("IncrementalAlterConfigs", 1, { resources: [{ ...resource, configs: configs({ "retention.bytes": "900" }) }] });
  expect(await overridesOf(name)).toEqual(["min.insync.replicas=2", "retention.bytes=900", "retention.ms=5000", "segment.bytes=52428800"]);
  await client.request("IncrementalAlterConfigs", 1, {
    resources: [{ ...resource, configs: ["retention.ms", "segment.bytes"].map((name) => ({ name, configOperation: 1 })) }],
  });
  expect(await overridesOf(name)).toEqual(["min.insync.replicas=2", "retention.bytes=900"]);
  await client.request("AlterConfigs", 2, { resources: [{ ...resource, configs: configs({ "retention.ms": "7000" }) }] });
  expect(await overridesOf(name)).toEqual(["retention.ms=7000"]);

  const grow = async (count: number) => (await client.request("CreatePartitions", 3, { topics: [{ name, count }] })).results[0]?.errorCode;
  expect([await grow(4), await grow(4), await grow(1025)]).toEqual([0, ERROR_CODES.INVALID_PARTITIONS, ERROR_CODES.INVALID_PARTITIONS]);
  const url = `${node.http.pico}/_streams/life/${numPartitions}`;
  const config = await ok(null, url);
  expect(config).toMatchObject({ kafkaTopic: name, partitions: 4, retentionMs: 7000, retentionBytes: null });
  expect(await ok(null, url, { method: "PATCH", body: { kafkaTopic: name } })).toEqual(config);

  const remove = async () => (await client.request("DeleteTopics", 6, { topics: [{ name: null, topicId }] })).responses[0];
  expect(await remove()).toMatchObject({ errorCode: 0, name });
  expect((await create({ name }))?.topicId).not.toBe(topicId);
  expect((await remove())?.errorCode).toBe(ERROR_CODES.UNKNOWN_TOPIC_ID);
});

test.each<[NewTopic, KafkaErrorName, string]>([
  [{ configs: configs({ "cleanup.policy": "compact,never" }) }, "INVALID_CONFIG", "expected delete, compact or both"],
  [{ configs: configs({ "message.timestamp.type": "Never" }) }, "INVALID_CONFIG", "LogAppendTime"],
  [{ configs: configs({ "max.message.bytes": "-1" }) }, "INVALID_CONFIG", "from 0 to"],
  [{ configs: configs({ "cleanup.policy": "", "retention.ms": "1000" }) }, "INVALID_CONFIG", "to keep all records"],
  [{ configs: configs({ "retention.ms": "1h" }) }, "INVALID_CONFIG", "whole number"],
  [{ configs: configs({ "retention.ms": "-2" }) }, "INVALID_CONFIG", "-1 or more"],
  [{ configs: configs({ "retention.hours": "1" }) }, "INVALID_CONFIG", "unknown topic config"],
  [{ numPartitions: 0 }, "INVALID_PARTITIONS", "1 to 1024"],
  [{ replicationFactor: 0 }, "INVALID_REPLICATION_FACTOR", "1 or more"],
  [{ assignments: [{ partitionIndex: 0, brokerIds: [7] }] }, "INVALID_REPLICA_ASSIGNMENT", "of the brokers 1"],
  [{ assignments: [{ partitionIndex: 1, brokerIds: [1] }] }, "INVALID_REPLICA_ASSIGNMENT", "without gaps"],
  [{ assignments: [{ partitionIndex: 0, brokerIds: [1] }], numPartitions: 2 }, "INVALID_REQUEST", "must be -1"],
  [{ name: "a b" }, "INVALID_TOPIC_EXCEPTION", "letters"],
  [{ name: "__ds.subscriptions.x" }, "INVALID_TOPIC_EXCEPTION", "reserved"],
])("creating %j fails with %s", async (topic, error, reason) => {
  expect(await create({ name: "refused", ...topic })).toMatchObject({
    errorCode: ERROR_CODES[error],
    errorMessage: expect.stringContaining(reason),
  });
  expect(await listed()).not.toContain("refused");
});

test("replica assignments give the number of partitions", async () => {
  const assignments = [1, 0].map((partitionIndex) => ({ partitionIndex, brokerIds: [1] }));
  expect(await create({ name: "assigned", assignments })).toMatchObject({ errorCode: 0, numPartitions: 2 });
  const grow = async (count: number) =>
    (await client.request("CreatePartitions", 3, { topics: [{ name: "assigned", count, assignments }] })).results[0]?.errorCode;
  expect([await grow(3), await grow(4)]).toEqual([ERROR_CODES.INVALID_REPLICA_ASSIGNMENT, 0]);
});

test("a topic that is created on first use, or without a number, has the node's default partitions", async () => {
  await using other = await startKafkaNode({ kafka: { ...KAFKA_ON_ANY_PORT, partitionsDefault: 3 } });
  const admin = await other.connect();
  await admin.request("CreateTopics", 7, {
    topics: [-1, 1].map((numPartitions) => ({ name: `n${numPartitions}`, numPartitions, replicationFactor: 1 })),
  });
  const { topics } = await admin.request("Metadata", 12, {
    topics: ["used", "n-1", "n1"].map((name) => ({ name })),
    allowAutoTopicCreation: true,
  });
  expect(topics.map(({ partitions }) => partitions.length)).toEqual([3, 3, 1]);
  const resources = [{ resourceType: BROKER, resourceName: "1", configurationKeys: ["num.partitions"] }];
  expect((await admin.request("DescribeConfigs", 4, { resources })).results[0]?.configs).toMatchObject([{ value: "3" }]);
});

test.each([
  ["compact", 1, "POLICY_VIOLATION", 0],
  ["compact", 2, "POLICY_VIOLATION", 0],
  ["compact,delete", 3, 1, 1],
])("DeleteRecords with the policy %s and %i partitions returns %p", async (policy, numPartitions, result, startOffset) => {
  const name = `changelog-${numPartitions}`;
  await create({ name, numPartitions, configs: configs({ "cleanup.policy": policy }) });
  await produce(client, name, [textRecord("v", "k")]);
  expect([await deleteRecords(client, name, -1), (await listOffset(client, name, -2))[0]]).toEqual([result, startOffset]);
});

test("every topic config of Kafka is accepted by each request, and so are limits that are stricter than ours", async () => {
  const stricter = { "message.timestamp.before.max.ms": "1000" };
  const all = (retentionMs: string) =>
    configs({ ...KAFKA_TOPIC_CONFIG_DEFAULTS, ...stricter, "internal.segment.bytes": "1024", "retention.ms": retentionMs });
  expect(await create({ name: "all", configs: all("1000") })).toMatchObject({ errorCode: 0 });
  for (const [api, retentionMs] of [
    ["AlterConfigs", "2000"],
    ["IncrementalAlterConfigs", "3000"],
  ] as const) {
    await client.request(api, 1, { resources: [{ resourceType: TOPIC, resourceName: "all", configs: all(retentionMs) }] });
    expect(await overridesOf("all")).toContainValues([`retention.ms=${retentionMs}`, "message.timestamp.before.max.ms=1000"]);
  }
});

test("a new topic describes Kafka's configs with their defaults, except for the retention and the throttled replicas", async () => {
  const described = (await create({ name: "defaults" }))?.configs?.map(({ name, value }) => [name, value]);
  expect(described).toEqual(
    Object.entries({ ...KAFKA_TOPIC_CONFIG_DEFAULTS, "retention.ms": "-1" }).filter(([name]) => !name.includes("throttled")),
  );
});

test("a request that sets the retention and resets all other configs, as MirrorMaker's does, may name an unknown one", async () => {
  await create({ name: "mirrored", configs: configs({ "retention.bytes": "900" }) });
  const changes = [...Object.keys(KAFKA_TOPIC_CONFIG_DEFAULTS), "of.a.later.version"].map((name) =>
    name === "retention.ms" ? { name, configOperation: 0, value: "5000" } : { name, configOperation: 1, value: null },
  );
  await client.request("IncrementalAlterConfigs", 1, { resources: [{ resourceType: TOPIC, resourceName: "mirrored", configs: changes }] });
  expect(await overridesOf("mirrored")).toEqual(["retention.ms=5000"]);
});

test("a dry run changes nothing, and the largest 64-bit retention means none", async () => {
  expect(await create({ name: "dry" }, true)).toMatchObject({ errorCode: 0, numPartitions: 1 });
  expect(await listed()).not.toContain("dry");
  await create({ name: "dry", configs: configs({ "retention.ms": "9223372036854775807" }) });
  const resources = [{ resourceType: TOPIC, resourceName: "dry", configs: configs({ "retention.ms": "1" }) }];
  await client.request("IncrementalAlterConfigs", 1, { resources, validateOnly: true });
  await client.request("CreatePartitions", 3, { topics: [{ name: "dry", count: 2 }], validateOnly: true });
  expect(await ok(null, `${node.http.pico}/_streams/dry`)).toMatchObject({ partitions: 1, retentionMs: null });
});

test("a topic that is being erased is not deleted, with an error that says so", async () => {
  await create({ name: "erased" });
  await produce(client, "erased", [textRecord("secret", "ann")]);
  await ok(null, `${node.http.pico}/_sys/erase/erased`, { method: "POST", body: { keys: ["ann"] } });
  const { responses } = await client.request("DeleteTopics", 5, { topicNames: ["erased"] });
  expect(responses).toMatchObject([{ errorCode: ERROR_CODES.POLICY_VIOLATION, errorMessage: expect.stringContaining("its erasure") }]);
});

test("topics of one request succeed or fail one by one", async () => {
  await ok(null, `${node.http.pico}/elastic`, { method: "PUT", headers: { "pico-segments": "1..4" } });
  await create({ name: "doomed" });
  const { responses } = await client.request("DeleteTopics", 5, { topicNames: ["twice", "missing", "twice", "elastic", "doomed"] });
  expect(responses).toMatchObject([
    { name: "twice", errorCode: ERROR_CODES.INVALID_REQUEST },
    { name: "missing", errorCode: ERROR_CODES.UNKNOWN_TOPIC_OR_PARTITION },
    { name: "elastic", errorCode: ERROR_CODES.INVALID_TOPIC_EXCEPTION, errorMessage: expect.stringContaining("elastic topic") },
    { name: "doomed", errorCode: 0 },
  ]);
});

test("a config without a value is refused, and does not reset the retention", async () => {
  const empty = configs({ "retention.ms": null });
  expect((await create({ name: "valueless", configs: empty }))?.errorCode).toBe(ERROR_CODES.INVALID_CONFIG);
  await create({ name: "valueless", configs: configs({ "retention.ms": "5000" }) });
  const resources = [{ resourceType: TOPIC, resourceName: "valueless", configs: empty }];
  expect((await client.request("AlterConfigs", 2, { resources })).responses[0]?.errorCode).toBe(ERROR_CODES.INVALID_REQUEST);
  expect(await overridesOf("valueless")).toEqual(["retention.ms=5000"]);
});

test("a request may describe a topic twice", async () => {
  await create({ name: "repeated" });
  const keys = ["retention.ms", "retention.bytes"];
  const resources = keys.map((key) => ({ resourceType: TOPIC, resourceName: "repeated", configurationKeys: [key] }));
  const { results } = await client.request("DescribeConfigs", 4, { resources });
  expect(results).toMatchObject(keys.map((name) => ({ errorCode: 0, configs: [{ name }] })));
});

test("a broker's configs can be read but not changed", async () => {
  const resource = { resourceType: BROKER, resourceName: "1" };
  const { results } = await client.request("DescribeConfigs", 4, { resources: [{ ...resource, configurationKeys: ["num.partitions"] }] });
  expect(results[0]?.configs).toMatchObject([{ name: "num.partitions", value: "1", readOnly: true }]);
  const { responses } = await client.request("IncrementalAlterConfigs", 1, { resources: [resource] });
  expect(responses[0]?.errorCode).toBe(ERROR_CODES.INVALID_REQUEST);
});

test.each([1, 2])("topic configs turn the table of %i partitions on, and reset only what they have set", async (numPartitions) => {
  const name = `table.${numPartitions}`;
  const url = `${node.http.pico}/_streams/table/${numPartitions}`;
  const replace = async (values: Record<string, string>) =>
    (await client.request("AlterConfigs", 2, { resources: [{ resourceType: TOPIC, resourceName: name, configs: configs(values) }] }))
      .responses[0]?.errorCode;
  for (const config of ["pico.files", "pico.columns", "pico.files.interval.ms"]) {
    expect((await create({ name, configs: configs({ [config]: "5" }) }))?.errorCode).toBe(ERROR_CODES.INVALID_CONFIG);
  }
  const table = { "pico.columns": "id:long, total:decimal", "pico.files": "iceberg", "pico.value.format": "registry" };
  expect((await create({ name, numPartitions, configs: configs(table) }))?.errorCode).toBe(0);
  expect(await overridesOf(name)).toEqual(Object.entries(table).map((entry) => entry.join("=")));
  const isOn = { filesStatus: { table: ["table", `${numPartitions}`] } };
  expect(await ok(null, url)).toMatchObject({ ...isOn, valueFormat: "registry", columns: [{ type: "long" }, { type: "decimal(38,9)" }] });
  expect(await replace({ ...table, "pico.columns": "id:string" })).toBe(ERROR_CODES.INVALID_CONFIG);
  await ok(null, url, { method: "PATCH", body: { columns: "id:string", backfill: true } });
  expect(await overridesOf(name)).toContain("pico.columns=id:string");

  await replace({});
  expect(await ok(null, url)).not.toContainAnyKeys(["files", "columns"]);
  await ok(null, url, { method: "PATCH", body: { files: "iceberg" } });
  await replace({ "retention.ms": "5000" });
  expect([await ok(null, url), await overridesOf(name)]).toMatchObject([isOn, ["retention.ms=5000"]]);
});

test("configs that are sent back as they were described leave a column widening", async () => {
  const url = `${node.http.pico}/_streams/guessed`;
  await create({ name: "guessed", configs: configs({ "pico.columns": "id:long" }) });
  const columns = [
    { name: "id", type: "long", path: "id" },
    { name: "price", type: "long", path: "price", autoWiden: true },
  ];
  await ok(null, url, { method: "PATCH", body: { columns } });
  const described = Object.fromEntries((await overridesOf("guessed")).map((line) => line.split("=")));
  const resource = { resourceType: TOPIC, resourceName: "guessed", configs: configs({ ...described, "retention.ms": "5000" }) };
  expect((await client.request("AlterConfigs", 2, { resources: [resource] })).responses[0]?.errorCode).toBe(0);
  expect((await ok(null, url)).columns).toEqual(columns);
});

test.each([1, 2])("deleting a config resets a table of %i partitions that was not made through configs", async (numPartitions) => {
  const name = `patched.${numPartitions}`;
  const url = `${node.http.pico}/_streams/patched/${numPartitions}`;
  const remove = async (config: string) => {
    const resource = { resourceType: TOPIC, resourceName: name, configs: [{ name: config, configOperation: 1 }] };
    return (await client.request("IncrementalAlterConfigs", 1, { resources: [resource] })).responses[0]?.errorCode;
  };
  await create({ name, numPartitions });
  const settings = { "pico.columns": "columns", "pico.value.format": "valueFormat", "pico.files": "files" };
  for (const config of [...Object.keys(settings), "pico.files.interval.ms"]) expect(await remove(config)).toBe(0);
  await ok(null, url, { method: "PATCH", body: { files: "iceberg", columns: "id:long", valueFormat: "registry" } });
  for (const [config, field] of Object.entries(settings)) {
    expect((await ok(null, url))[field]).toBeTruthy();
    expect(await remove(config)).toBe(0);
    expect((await ok(null, url))[field]).toBeFalsy();
  }
});
