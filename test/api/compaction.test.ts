/** Compaction as HTTP and Kafka clients meet it. `test/services/streams/cleaning` tests the cleaner itself. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { eventually } from "../support/eventually.ts";
import { createStream, fetchFrom, produce } from "./kafka/data/requests.ts";
import { textRecord } from "./kafka/support/batches.ts";
import { type KafkaNode, startKafkaNode } from "./kafka/support/nodes.ts";
import type { RawKafkaClient } from "./kafka/support/raw-client.ts";

const TOPIC_RESOURCE = 2;
const OPERATIONS = { set: 0, delete: 1, append: 2, subtract: 3 };
const COMPACT = { "pico-compact": "true" };
const BATCH = { "content-type": "application/vnd.picomq.batch+json" };

let node: KafkaNode;
let kafka: RawKafkaClient;

beforeAll(async () => {
  node = await startKafkaNode();
  kafka = await node.connect();
});
afterAll(() => node[Symbol.asyncDispose]());

const send = (method: string, path: string, headers: Record<string, string> = {}, body?: string) =>
  fetch(`${node.http.pico}/${path}`, { method, headers, body: body ?? null });
const patch = async (name: string, change: object) => (await send("PATCH", `_streams/${name}`, {}, JSON.stringify(change))).json();

async function policyOf(resourceName: string): Promise<string | null | undefined> {
  const resources = [{ resourceType: TOPIC_RESOURCE, resourceName, configurationKeys: ["cleanup.policy"] }];
  return (await kafka.request("DescribeConfigs", 4, { resources })).results[0]?.configs[0]?.value;
}

async function alter(resourceName: string, operation: keyof typeof OPERATIONS, value: string | null, name = "cleanup.policy") {
  const resources = [{ resourceType: TOPIC_RESOURCE, resourceName, configs: [{ name, configOperation: OPERATIONS[operation], value }] }];
  const { responses } = await kafka.request("IncrementalAlterConfigs", 1, { resources });
  return responses[0]?.errorMessage ?? (await policyOf(resourceName));
}

test.each([1, 2])("cleanup.policy of a topic with %i partitions is created, changed as a list, and reset", async (numPartitions) => {
  const name = `policy${numPartitions}`;
  const configs = [{ name: "cleanup.policy", value: "delete, compact" }];
  await kafka.request("CreateTopics", 7, { topics: [{ name, numPartitions, replicationFactor: -1, configs }] });
  expect(await policyOf(name)).toBe("compact,delete");
  expect(await alter(name, "subtract", "delete")).toBe("compact");
  const settings = await patch(name, {});
  expect(settings).toMatchObject({ compact: true, compactRetention: "ignore" });
  expect(await patch(name, settings as object)).toEqual(settings);
  expect(await alter(name, "subtract", "compact")).toContain("expected delete, compact or both");
  expect(await alter(name, "append", "delete")).toBe("compact,delete");
  expect(await alter(name, "delete", null)).toBe("delete");
});

test("a stream that is compacted over HTTP shows delete only with a limit, and a limit from Kafka does not change its policy", async () => {
  await createStream(node, "bare", COMPACT);
  await createStream(node, "limited", { ...COMPACT, "pico-retention-ms": "60000" });
  expect([await policyOf("bare"), await policyOf("limited")]).toEqual(["compact", "compact,delete"]);
  expect(await alter("bare", "set", "1000", "retention.ms")).toBe("compact");
});

test.each([1, 2])("a PUT with %i partitions conflicts only if it asks for compaction that is off", async (partitions) => {
  const name = `repeated${partitions}`;
  const shape = { "pico-partitions": String(partitions) };
  await createStream(node, name, { ...shape, ...COMPACT });
  await patch(name, { compactMinLagMs: 5 });
  expect((await send("PUT", name, { ...shape, ...COMPACT })).status).toBe(200);
  const silent = await send("PUT", name, shape);
  expect([silent.status, silent.headers.get("pico-compact")]).toEqual([200, "true"]);
  await patch(name, { compact: false });
  const conflict = await send("PUT", name, { ...shape, ...COMPACT });
  expect([conflict.status, await conflict.text()]).toEqual([409, expect.stringContaining("compact=false")]);
});

test("a header that is invalid or misspelled creates nothing", async () => {
  for (const headers of [{ "pico-compact": "yes" }, { "pico-compaction": "true" }])
    expect((await send("PUT", "typo", headers)).status).toBe(400);
  expect((await send("HEAD", "typo")).status).toBe(404);
});

test("a request with a record that has no key is rejected whole, in every protocol and form", async () => {
  await createStream(node, "keys", COMPACT);
  await createStream(node, "keys2", { ...COMPACT, "pico-partitions": "2" });
  const mixed = JSON.stringify({ records: [{ key: "a", body: "1" }, { key: "b", body: "1" }, { key: "c", body: "1" }, { body: "2" }] });
  const responses = [
    await send("PUT", "seeded", COMPACT, "x"),
    await send("POST", "keys", {}, "x"),
    await send("POST", "keys", BATCH, mixed),
    await send("POST", "keys2", BATCH, mixed),
    await fetch(`${node.http.durableStreams}/keys`, { method: "POST", headers: { "content-type": "application/octet-stream" }, body: "x" }),
  ];
  for (const response of responses) expect([response.status, await response.text()]).toEqual([400, expect.stringContaining("has no key")]);
  // The large batch would be stored as it is.
  for (const value of ["x", "x".repeat(5000)]) {
    expect(await produce(kafka, "keys", [textRecord(value, "a"), textRecord(value)])).toBe("INVALID_RECORD");
  }
  expect(await (await send("GET", "keys2")).json()).toEqual([]);
  expect(await produce(kafka, "keys", [textRecord("x", "")])).toBe(0);
});

test("a pass changes the ETag of a page but fails no conditional append, and keeps a batch that survives whole in its codec", async () => {
  await createStream(node, "tagged", COMPACT);
  const value = "x".repeat(5000);
  await produce(kafka, "tagged", [textRecord(value, "a"), textRecord(value, "b")], { compression: "gzip" });
  await produce(kafka, "tagged", [textRecord(value, "a"), textRecord(value, "c")], { compression: "gzip" });
  const before = await fetchFrom(kafka, { topic: "tagged", offset: 2 });
  const etag = (await send("GET", "tagged")).headers.get("etag") ?? "";
  await patch("tagged", { compactMaxLagMs: 1 });
  await eventually(async () => (await send("GET", "tagged", { "if-none-match": etag })).status !== 304);

  expect(await (await send("GET", "tagged")).json()).toMatchObject([{ seq: 1 }, { seq: 2 }, { seq: 3 }]);
  expect(before.sizeBytes).toBeLessThan(value.length);
  expect(await fetchFrom(kafka, { topic: "tagged", offset: 2 })).toMatchObject({ sizeBytes: before.sizeBytes, records: before.records });
  expect((await send("POST", "tagged", { "pico-key": "d", "if-match": etag }, "x")).status).toBe(200);
  expect((await send("POST", "tagged", { "pico-key": "d", "if-match": etag }, "x")).status).toBe(412);
});
