/** Tries every way to remove the records of a protected stream, topic or queue, on every protocol. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { ERROR_CODES } from "../../src/api/kafka/wire/errors.ts";
import { PicoClient } from "../../src/client/index.ts";
import { AUTH, type Call, issue, ok, ROOT, send, startSecureCluster, statusOf } from "../services/auth/secure-cluster.ts";
import { eventually } from "../support/eventually.ts";
import { type KafkaNode, startKafkaNode } from "./kafka/support/nodes.ts";
import type { RawKafkaClient } from "./kafka/support/raw-client.ts";
import { RawSqsClient } from "./sqs/support/raw-client.ts";

const TOPIC_RESOURCE = 2;
const DAY_MS = 86_400_000;
const REFUSED = { code: "protected", message: expect.stringContaining("--no-protected") };

let node: KafkaNode;
let kafka: RawKafkaClient;
let client: PicoClient;

beforeAll(async () => {
  node = await startKafkaNode({ sqs: { listen: { host: "127.0.0.1", port: 0 } } });
  kafka = await node.connect();
  client = new PicoClient({ url: node.http.pico });
});
afterAll(() => node[Symbol.asyncDispose]());

const errorOf = (request: Promise<unknown>): Promise<unknown> => request.catch((error: unknown) => error);
const patch = (body: object): Call => ({ method: "PATCH", body });

async function alterConfigs(topic: string, values: Record<string, string>, validateOnly = false): Promise<unknown> {
  const configs = Object.entries(values).map(([name, value]) => ({ name, value, configOperation: 0 }));
  const resources = [{ resourceType: TOPIC_RESOURCE, resourceName: topic, configs }];
  return (await kafka.request("IncrementalAlterConfigs", 1, { resources, validateOnly })).responses[0];
}

describe.each([1, 2])("a protected topic of %i partitions", (partitions) => {
  async function createProtected(label: string) {
    const name = `${label}-${partitions}`;
    const topic = client.topic(name);
    await topic.create({ partitions, protected: true, retentionMs: DAY_MS });
    const firstPartition = `${node.http.pico}/${name}${partitions > 1 ? "?partition=0" : ""}`;
    await ok(null, firstPartition, { method: "POST", body: "kept" });
    return { name, topic, firstPartition };
  }

  test("cannot be deleted or trimmed over HTTP until the setting is off", async () => {
    const { name, topic, firstPartition } = await createProtected("http");
    expect(await errorOf(topic.delete())).toMatchObject(REFUSED);
    for (const base of [node.http.durableStreams, `${node.http.admin}/pico`]) {
      expect(await statusOf(null, `${base}/${name}`, { method: "DELETE" })).toBe(409);
    }
    const trim = await send(null, firstPartition, { method: "POST", headers: { "pico-trim-seq": "1" } });
    expect(await trim.json()).toMatchObject({ error: "protected", message: expect.stringContaining(`pico topic set /${name} `) });
    expect(await (await send(null, firstPartition)).text()).toContain("kept");
    await topic.updateSettings({ protected: false });
    expect(await topic.delete()).toBe(true);
  });

  test("refuses the settings that remove records, and then changes nothing else either", async () => {
    const { topic } = await createProtected("settings");
    for (const change of [{ retentionMs: 1000 }, { retentionBytes: 1000 }, { compact: true }, { tableRetentionDays: 90 }]) {
      expect(await errorOf(topic.updateSettings({ ...change, contentType: "text/plain" }))).toMatchObject(REFUSED);
    }
    const longer = await topic.updateSettings({ retentionMs: 2 * DAY_MS });
    expect(longer).toMatchObject({ contentType: "application/octet-stream", retentionMs: 2 * DAY_MS, protected: true });
  });

  test("gives Kafka clients an error that they do not retry", async () => {
    const { name } = await createProtected("kafka");
    const refused = { errorCode: ERROR_CODES.POLICY_VIOLATION, errorMessage: REFUSED.message };
    expect((await kafka.request("DeleteTopics", 5, { topicNames: [name] })).responses).toMatchObject([refused]);
    const trimmed = await kafka.request("DeleteRecords", 2, { topics: [{ name, partitions: [{ partitionIndex: 0, offset: -1 }] }] });
    expect(trimmed.topics).toMatchObject([{ partitions: [{ errorCode: ERROR_CODES.POLICY_VIOLATION }] }]);
    expect(await alterConfigs(name, { "retention.ms": "1000" })).toMatchObject(refused);
    expect(await alterConfigs(name, { "pico.table.retention.days": "90" })).toMatchObject(refused);
    expect(await alterConfigs(name, { "cleanup.policy": "compact" }, true)).toMatchObject(refused);
    expect(await alterConfigs(name, { "pico.protected": "false" })).toMatchObject({ errorCode: 0 });
    expect((await kafka.request("DeleteTopics", 5, { topicNames: [name] })).responses).toMatchObject([{ errorCode: 0 }]);
  });
});

test("a protected, compacted topic keeps its delays, and cannot wake a retention that it ignores", async () => {
  const topic = client.topic("compacted");
  await topic.create({ partitions: 1, compact: true });
  await topic.updateSettings({ retentionMs: 1000, compactRetention: "ignore", compactMinLagMs: DAY_MS, protected: true });
  for (const change of [{ compactRetention: null }, { compact: false }, { compactMinLagMs: 0 }, { tombstoneRetentionMs: 0 }]) {
    expect(await errorOf(topic.updateSettings(change))).toMatchObject(REFUSED);
  }
});

test("a stream that expires cannot be protected", async () => {
  const stream = client.stream("expiring");
  const rejected = { code: "bad_request", message: expect.stringContaining("TTL") };
  expect(await errorOf(stream.create({ ttlSeconds: 3600, protected: true }))).toMatchObject(rejected);
  await stream.create({ ttlSeconds: 3600 });
  expect(await errorOf(stream.updateSettings({ protected: true }))).toMatchObject(rejected);
});

describe("a protected queue", () => {
  const urlOf = (queue: string, rest = "") => `${node.http.pico}/_sys/queues/${queue}${rest}`;

  test("shares the setting with its source, and cannot be purged or deleted", async () => {
    const queue = client.queue("emails");
    expect(await queue.create({ protected: true })).toMatchObject({ protected: true, trim: true });
    expect(await client.stream("emails").settings()).toMatchObject({ protected: true });
    for (const dead of [false, true]) expect(await statusOf(null, urlOf("emails", "/purge"), { method: "POST", body: { dead } })).toBe(409);
    expect(await statusOf(null, urlOf("emails", "?keepSource=true"), { method: "DELETE" })).toBe(409);
    expect(await errorOf(queue.delete())).toMatchObject({ message: expect.stringContaining("pico queue set emails --no-protected") });
    expect(await errorOf(queue.create({ protected: false }))).toMatchObject({ code: "conflict" });
    expect(await queue.ensure({ leaseMs: 5000 })).toMatchObject({ protected: true });
    expect(await queue.updateSettings({ protected: false })).toMatchObject({ protected: false });
    expect(await statusOf(null, urlOf("emails"), { method: "DELETE" })).toBe(204);
  });

  test("still trims the messages that it has settled", async () => {
    await client.queue("trimming").create({ protected: true });
    await ok(null, `${node.http.pico}/trimming`, { method: "POST", body: "job" });
    const { messages } = await ok(null, urlOf("trimming", "/receive"), { method: "POST", body: { waitMs: 30_000 } });
    await ok(null, urlOf("trimming", "/settle"), { method: "POST", body: { ack: [messages[0].receipt] } });
    const startOf = async () => (await send(null, `${node.http.pico}/trimming`, { method: "HEAD" })).headers.get("pico-start-seq");
    await eventually(async () => (await startOf()) === "1");
    expect(await client.queue("trimming").describe()).toMatchObject({ protected: true });
  });

  test("cannot begin to trim a source that is protected already", async () => {
    await client.stream("ledger").create({ protected: true });
    const queue = client.queue("bookings");
    expect(await errorOf(queue.create({ source: "/ledger", trim: true }))).toMatchObject(REFUSED);
    await queue.create({ source: "/ledger" });
    expect(await errorOf(queue.updateSettings({ trim: true }))).toMatchObject(REFUSED);
  });

  test("keeps dead letters whose own stream is protected", async () => {
    await client.queue("letters").create();
    await client.stream("letters/dead").create({ protected: true });
    expect(await statusOf(null, urlOf("letters", "/purge"), { method: "POST", body: { dead: true } })).toBe(409);
  });

  test("gives SQS clients an error that they do not retry, and keeps its attributes", async () => {
    const sqs = new RawSqsClient(node.http.sqs ?? "");
    const { QueueUrl } = (await sqs.attempt("CreateQueue", { QueueName: "sqs" })).body;
    await client.queue("sqs").updateSettings({ protected: true });
    const refused = { status: 400, code: "AWS.SimpleQueueService.UnsupportedOperation" };
    expect(await sqs.attempt("PurgeQueue", { QueueUrl })).toMatchObject(refused);
    expect(await sqs.attempt("DeleteQueue", { QueueUrl })).toMatchObject(refused);
    expect(await sqs.attempt("SetQueueAttributes", { QueueUrl, Attributes: { MessageRetentionPeriod: "60" } })).toMatchObject(refused);
    const { body } = await sqs.attempt("GetQueueAttributes", { QueueUrl, AttributeNames: ["MessageRetentionPeriod"] });
    expect(body.Attributes).toEqual({ MessageRetentionPeriod: "345600" });
    expect(await sqs.attempt("SetQueueAttributes", { QueueUrl, Attributes: { MessageRetentionPeriod: "400000" } })).toMatchObject({
      code: null,
    });
  });
});

test("turning the protection off takes the right to delete", async () => {
  await using secure = await startKafkaNode({ auth: AUTH });
  const { pico } = secure.http;
  const ops = ["create", "trim", "read", "head"] as const;
  const token = await issue(secure.http, { streams: [{ prefix: "/" }], ops: [...ops], audiences: ["pico", "kafka"] }, "user");
  await ok(token, `${pico}/_sys/queues/jobs`, { method: "PUT", body: { protected: true } });
  for (const value of [false, null]) expect(await statusOf(token, `${pico}/_streams/jobs`, patch({ protected: value }))).toBe(403);
  expect(await statusOf(token, `${pico}/_sys/queues/jobs`, patch({ protected: false }))).toBe(403);
  expect(await statusOf(token, `${pico}/_sys/queues/jobs?update=true`, { method: "PUT", body: { protected: false } })).toBe(403);
  using connection = await secure.connect();
  await connection.request("SaslHandshake", 1, { mechanism: "PLAIN" });
  await connection.request("SaslAuthenticate", 2, { authBytes: new TextEncoder().encode(`\0user\0${token}`) });
  const configs = [{ name: "pico.protected", value: "false" }];
  const altered = await connection.request("AlterConfigs", 2, {
    resources: [{ resourceType: TOPIC_RESOURCE, resourceName: "jobs", configs }],
  });
  expect(altered.responses).toMatchObject([{ errorCode: ERROR_CODES.TOPIC_AUTHORIZATION_FAILED }]);
  expect(await ok(ROOT, `${pico}/_streams/jobs`, patch({ protected: false }))).toMatchObject({ protected: false });
  expect(await statusOf(token, `${pico}/_streams/jobs`, patch({ protected: false }))).toBe(200);
});

test("the owner refuses a removal as soon as another node has acknowledged the protection", async () => {
  await using cluster = await startSecureCluster();
  const { redirecting: owner, forwarding: other } = cluster;
  await ok(ROOT, `${owner.pico}/orders`, { method: "PUT", body: "kept" });
  await ok(ROOT, `${other.pico}/_sys/queues/orders`, { method: "PUT", body: { source: "/orders", protected: true } });
  expect(await statusOf(ROOT, `${owner.pico}/orders`, { method: "POST", headers: { "pico-trim-seq": "1" } })).toBe(409);
  expect(await statusOf(ROOT, `${other.pico}/orders`, { method: "DELETE" })).toBe(409);
});
