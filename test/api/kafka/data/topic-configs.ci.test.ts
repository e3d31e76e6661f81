/** The topic configs that change how records are produced and fetched. */
import { afterAll, beforeAll, expect, test } from "bun:test";
import { encodeFetchPage } from "../../../../src/api/kafka/records/fetch-page.ts";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import * as format from "../../../../src/engine/kafka-batch/batch-format.ts";
import { mergeRecordBatches } from "../../../../src/engine/records/record-batch.ts";
import { RecordBatchView } from "../../../../src/engine/records/record-batch-view.ts";
import { ByteWriter } from "../../../../src/lib/bytes.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { batchOf } from "../../../engine/records/record-fixtures.ts";
import { buildBatch, readFetchedRecords, TIMESTAMP_MS, textRecord } from "../support/batches.ts";
import { type KafkaNode, startKafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";
import { fetchFrom, listOffset, produce, produceBody } from "./requests.ts";

let node: KafkaNode;
let client: RawKafkaClient;

beforeAll(async () => {
  node = await startKafkaNode({ requestBytesMax: 20 * MIB, uploadBytes: MIB });
  client = await node.connect();
});
afterAll(() => node[Symbol.asyncDispose]());

async function create(topic: string, name: string, value: string | number, numPartitions = 1): Promise<number | undefined> {
  const topics = [{ name: topic, numPartitions, replicationFactor: 1, configs: [{ name, value: String(value) }] }];
  return (await client.request("CreateTopics", 7, { topics })).topics[0]?.errorCode;
}

async function change(resourceName: string, name: string, value: string | number): Promise<void> {
  const resources = [{ resourceType: 2, resourceName, configs: [{ name, value: String(value) }] }];
  expect((await client.request("IncrementalAlterConfigs", 1, { resources })).responses[0]?.errorCode).toBe(0);
}

test.each([1, 2])("max.message.bytes is enforced to the byte, and a change applies at once (%i partitions)", async (partitions) => {
  const topic = `limited-${partitions}`;
  const value = "x".repeat(2000);
  const { length } = buildBatch([textRecord(value)]);
  await create(topic, "max.message.bytes", length - 1, partitions);
  expect(await produce(client, topic, [value])).toBe("MESSAGE_TOO_LARGE");
  expect(await produce(client, topic, [value], { compression: "gzip" })).toBe(0);
  await change(topic, "max.message.bytes", length);
  expect(await produce(client, topic, [value])).toBe(1);
});

test("with a raised max.message.bytes, a record may be as large as a request, and is fetched whole", async () => {
  expect(await create("large", "max.message.bytes", 2 ** 31)).toBe(ERROR_CODES.INVALID_CONFIG);
  expect(await create("large", "max.message.bytes", 2 ** 31 - 1)).toBe(0);
  const value = "x".repeat(17 * MIB);
  expect(await produce(client, "large", [value])).toBe(0);
  expect(await produce(client, "large", [value], { compression: "zstd" })).toBe(1);
  expect(await produce(client, "large", ["x".repeat(21 * MIB)], { compression: "zstd" })).toBe("MESSAGE_TOO_LARGE");
  for (const offset of [0, 1]) {
    const { values } = await fetchFrom(client, { topic: "large", offset });
    expect(values.map((each) => each === value)).toEqual([true]);
  }
});

test("message.timestamp.after.max.ms can be lowered and lifted", async () => {
  const produceAhead = (aheadMs: number) => produce(client, "ahead", ["x"], { timestampsMs: [Date.now() + aheadMs] });
  await create("ahead", "message.timestamp.after.max.ms", 1000);
  expect(await produceAhead(1_800_000)).toBe("INVALID_TIMESTAMP");
  const [name, value] = ["message.timestamp.after.max.ms", "9223372036854775807"];
  await change("ahead", name, value);
  expect(await produceAhead(1000 * 86_400_000)).toBe(0);
  const resources = [{ resourceType: 2, resourceName: "ahead", configurationKeys: [name] }];
  expect((await client.request("DescribeConfigs", 4, { resources })).results[0]?.configs).toMatchObject([{ value }]);
});

/** The timestamp type, the highest timestamp and the number of records of each fetched batch. */
async function fetchedBatches(topic: string) {
  const partitions = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: MIB }];
  const { responses } = await client.request("Fetch", 12, { topics: [{ topic, partitions }] });
  const bytes = Buffer.from(responses[0]?.partitions[0]?.records ?? []);
  const batches: [type: string, timestampMs: number, count: number][] = [];
  for (let at = 0; at < bytes.length; at += format.LEADER_EPOCH_AT + bytes.readInt32BE(at + format.LENGTH_AT)) {
    const type = bytes.readInt16BE(at + format.ATTRIBUTES_AT) & format.APPEND_TIME_FLAG ? "append" : "create";
    batches.push([type, Number(bytes.readBigInt64BE(at + format.MAX_TIMESTAMP_AT)), bytes.readInt32BE(at + format.COUNT_AT)]);
  }
  return batches;
}

test("with LogAppendTime, producers, consumers and searches get the time of each append, and earlier records keep theirs", async () => {
  await create("timed", "message.timestamp.type", "CreateTime");
  await produce(client, "timed", ["earlier"]);
  await change("timed", "message.timestamp.type", "LogAppendTime");
  const startMs = Date.now();
  const times: number[] = [];
  for (const [at, compression] of (["none", "gzip", "none"] as const).entries()) {
    const records = [textRecord("x".repeat(5000)), textRecord("y", "key")];
    const producer = { producerId: 1n, producerEpoch: 0, baseSequence: 2 * at };
    const batch = buildBatch(records, { compression, producer, timestampsMs: [5, 2 * startMs] });
    const { responses } = await client.request("Produce", 12, produceBody("timed", batch));
    times.push(Number(responses[0]?.partitionResponses[0]?.logAppendTimeMs));
    await Bun.sleep(3);
  }
  expect(Math.abs((times[0] ?? 0) - startMs)).toBeLessThan(600_000);
  expect(await fetchedBatches("timed")).toEqual([
    ["create", TIMESTAMP_MS, 1],
    ...times.map((ms): [string, number, number] => ["append", ms, 2]),
  ]);
  expect(await listOffset(client, "timed", (times[0] ?? 0) + 1)).toEqual([3, times[1] ?? 0]);

  await change("timed", "message.timestamp.type", "CreateTime");
  const { records } = await fetchFrom(client, { topic: "timed", offset: 0 });
  expect(records.map(({ timestampMs }) => timestampMs)).toEqual([TIMESTAMP_MS, ...times.flatMap((ms) => [ms, ms])]);
});

test("records that an upload has stored in one batch are fetched by their append times", () => {
  const appends = [10, 10, 20, 30, 30].map((timestampMs, offset) => batchOf(offset, timestampMs, [textRecord("x")]));
  const out = new ByteWriter(1024);
  mergeRecordBatches(out, appends);
  const { chunks: batches, next } = encodeFetchPage(
    { slices: [{ batch: new RecordBatchView(out.copy(), 0), from: 1, to: 5 }], next: 5 },
    MIB,
    true,
  );
  const records = batches.map((batch) => readFetchedRecords(batch).map(({ offset, timestampMs }) => `${offset}@${timestampMs}`));
  expect([records, next]).toEqual([[["1@10"], ["2@20"], ["3@30", "4@30"]], 5]);
});
