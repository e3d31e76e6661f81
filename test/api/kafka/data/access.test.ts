/** What a token needs for records and offsets, and what the metrics count. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import type { ScopeInput } from "../../../../src/domain/auth/scope.ts";
import { utf8Encoder } from "../../../../src/lib/bytes.ts";
import { AUTH, issue, ok, ROOT } from "../../../services/auth/secure-cluster.ts";
import { buildBatch, textRecord } from "../support/batches.ts";
import { type KafkaNode, startKafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";
import { createStream, deleteRecords, fetchFrom, listOffset, produce, produceAll, produceBody } from "./requests.ts";

setDefaultTimeout(180_000);

const DENIED = "TOPIC_AUTHORIZATION_FAILED";

let node: KafkaNode;

beforeAll(async () => {
  node = await startKafkaNode({ auth: AUTH });
  for (const name of ["/acme/orders", "/other/orders"]) await ok(ROOT, node.http.pico + name, { method: "PUT" });
});
afterAll(() => node[Symbol.asyncDispose]());

async function clientWith(id: string, ops: NonNullable<ScopeInput["ops"]>, autoPrefixStreams = false): Promise<RawKafkaClient> {
  const token = await issue(node.http, { ops, audiences: ["kafka"], streams: [{ prefix: "/acme/" }], autoPrefixStreams }, id);
  const client = await node.connect();
  await client.request("SaslHandshake", 1, { mechanism: "PLAIN" });
  await client.request("SaslAuthenticate", 2, { authBytes: utf8Encoder.encode(`\0${id}\0${token}`) });
  return client;
}

async function allowedOn(client: RawKafkaClient, topic: string): Promise<string[]> {
  const results = {
    produce: await produce(client, topic, ["a"]),
    fetch: (await fetchFrom(client, { topic, offset: 0 })).error,
    list: await listOffset(client, topic, -1),
    delete: await deleteRecords(client, topic, 0),
  };
  return Object.entries(results).flatMap(([request, result]) => (result === DENIED ? [] : request));
}

test.each([
  ["append", ["produce", "list"]],
  ["read", ["fetch", "list"]],
  ["head", ["list"]],
  ["trim", ["delete"]],
] as const)("a token with %s allows %p on the topics that it covers", async (op, allowed) => {
  using client = await clientWith(op, [op]);
  expect([await allowedOn(client, "acme.orders"), await allowedOn(client, "other.orders")]).toEqual([[...allowed], []]);
  const { errorCode } = await client.request("InitProducerId", 4, { transactionalId: null });
  expect(errorCode).toBe(op === "append" ? 0 : ERROR_CODES.CLUSTER_AUTHORIZATION_FAILED);
});

test("a partition asks the coordinator about a transaction under its id with the token's prefix", async () => {
  using client = await clientWith("prefixed", ["append", "trim"], true);
  await ok(ROOT, `${node.http.pico}/acme/payments`, { method: "PUT" });
  const transactionalId = "t";
  const { producerId, producerEpoch } = await client.request("InitProducerId", 4, { transactionalId, transactionTimeoutMs: 600_000 });
  const producer = { producerId: BigInt(producerId), producerEpoch };
  const batch = buildBatch([textRecord("a")], { producer: { ...producer, baseSequence: 0 }, isTransactional: true });
  expect(await produceAll(client, { ...produceBody("payments", batch), transactionalId })).toEqual([0]);
  const topics = [{ name: "payments", partitionIndexes: [0] }];
  await client.request("WriteTxnMarkers", 1, { markers: [{ ...producer, transactionResult: false, topics }] });
  const { errorCode } = await client.request("EndTxn", 5, { transactionalId, ...producer, committed: true });
  expect(errorCode).toBe(ERROR_CODES.PRODUCER_FENCED);
});

test("records count in the metrics of streams, and a retry does not", async () => {
  await using open = await startKafkaNode();
  await createStream(open, "s");
  const client = await open.connect();
  const record = { ...textRecord("body", "key"), headers: [{ name: "h", value: utf8Encoder.encode("v") }] };
  const producer = { producerId: 1n, producerEpoch: 0, baseSequence: 0 };
  for (let tries = 0; tries < 2; tries++) await produce(client, "s", [record, record], { producer });
  await fetchFrom(client, { topic: "s", offset: 1 });
  const metrics = await (await fetch(`${open.http.admin}/metrics`)).text();
  const names = ["appended_records", "appended_bytes", "read_records", "read_bytes"];
  expect(names.map((name) => metrics.match(new RegExp(`^pico_${name}_total\\S* (\\d+)`, "m"))?.[1])).toEqual(["2", "18", "1", "9"]);
});
