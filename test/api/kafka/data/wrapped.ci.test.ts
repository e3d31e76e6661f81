/** Batches that are stored as they arrived, as Kafka consumers and HTTP readers see them. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import * as format from "../../../../src/engine/kafka-batch/batch-format.ts";
import { COMPRESSIONS, type Compression } from "../../../../src/engine/kafka-batch/compression.ts";
import type { NewRecord } from "../../../../src/engine/records/record.ts";
import { concatBytes, utf8Encoder } from "../../../../src/lib/bytes.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { buildBatch, editBatch, readFetchedRecords, TIMESTAMP_MS, textRecord } from "../support/batches.ts";
import { type KafkaNode, startKafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";
import { createStream, deleteRecords, fetchAll, fetchFrom, listOffset, produce, produceAll, produceBody } from "./requests.ts";

setDefaultTimeout(180_000);

const random = new SeededRandom(1);
let node: KafkaNode;
let client: RawKafkaClient;

/** They take more than 4 KiB with any codec. */
function someRecords(count = 10): NewRecord[] {
  return Array.from({ length: count }, (_, at) => ({
    ...textRecord(random.bytes(600).toBase64(), at % 3 === 0 ? null : `key ${at}`),
    headers: at % 2 === 0 ? [] : [{ name: "naïve", value: utf8Encoder.encode("value") }],
  }));
}

function valuesOf(records: readonly NewRecord[]): string[] {
  return records.map(({ body }) => Buffer.from(body ?? []).toString());
}

function atOffset(batch: Uint8Array, offset: number): Uint8Array {
  return editBatch(batch, (header) => header.setBigInt64(0, BigInt(offset)));
}

async function send(topic: string, ...batches: Uint8Array[]): Promise<void> {
  await createStream(node, topic);
  for (const batch of batches) expect(await produceAll(client, produceBody(topic, batch))).toEqual([expect.any(Number)]);
}

/** Creates `<topic>-fork`. */
async function fork(topic: string, offset: number): Promise<void> {
  const headers = { "stream-forked-from": `/${topic}`, "stream-fork-offset": String(offset).padStart(20, "0") };
  expect((await fetch(`${node.http.durableStreams}/${topic}-fork`, { method: "PUT", headers })).status).toBe(201);
}

async function fetchBytes(topic: string, version = 12, connection = client): Promise<Uint8Array> {
  const topics = [{ topic, partitions: [{ partition: 0, fetchOffset: 0, partitionMaxBytes: MIB }] }];
  const { responses } = await connection.request("Fetch", version, { topics });
  return new Uint8Array(responses[0]?.partitions[0]?.records ?? []);
}

async function readOverHttp(path: string): Promise<unknown[]> {
  const records = (await (await fetch(`${node.http.pico}/${path}`)).json()) as { readonly timestamp?: number }[];
  return records.map(({ timestamp: _, ...record }) => record);
}

async function walWrites(): Promise<number> {
  const metrics = await (await fetch(`${node.http.admin}/metrics`)).text();
  return Number(/^pico_wal_flush_duration_seconds_count\S* (\d+)/m.exec(metrics)?.[1]);
}

beforeAll(async () => {
  node = await startKafkaNode();
  client = await node.connect();
});
afterAll(() => node[Symbol.asyncDispose]());

test.each([...COMPRESSIONS])("with %s, consumers get the bytes that were sent, and HTTP readers the records", async (compression) => {
  const records = someRecords(80);
  const timestampsMs = records.map((_, at) => TIMESTAMP_MS + ((at * 7) % 11));
  const halves = [0, 40].map((at) => buildBatch(records.slice(at, at + 40), { compression, timestampsMs: timestampsMs.slice(at) }));
  await send(compression, ...halves);
  expect(await fetchBytes(compression)).toEqual(concatBytes(halves.map((batch, at) => atOffset(batch, 40 * at))));

  const converted = `${compression}-converted`;
  await send(converted, ...records.map((record, at) => buildBatch([record], { timestampsMs: timestampsMs.slice(at) })));
  for (const query of ["seq=0", "seq=33&count=20", "seq=5&bytes=3000"]) {
    const expected = await readOverHttp(`${converted}?${query}`);
    expect(expected.length).toBeGreaterThan(1);
    expect(await readOverHttp(`${compression}?${query}`)).toEqual(expected);
  }
});

test("small batches and HTTP appends between wrapped batches arrive in order", async () => {
  const [first, second] = [someRecords(), someRecords()];
  await send("mixed", buildBatch([textRecord("a")]), buildBatch(first, { compression: "zstd" }), buildBatch([textRecord("b")]));
  await fetch(`${node.http.pico}/mixed`, { method: "POST", body: new Uint8Array([99]) });
  await produce(client, "mixed", second, { compression: "lz4" });
  const { values, records } = await fetchFrom(client, { topic: "mixed", offset: 0 });
  expect(values).toEqual(["a", ...valuesOf(first), "b", "c", ...valuesOf(second)]);
  expect(records.map(({ offset }) => offset)).toEqual([...values.keys()]);
});

test("a fetch ends at a batch boundary, and only the first batch of a response may exceed a limit", async () => {
  const batches = [1, 2, 3].map(() => buildBatch(someRecords(), { compression: "gzip" }));
  for (const at of [0, 1, 2]) await send(`limits-${at}`, ...batches);
  const countsOf = async (...limits: number[]) => {
    const positions = limits.map((bytesMax, at) => ({ topic: `limits-${at}`, offset: 0, bytesMax }));
    return (await fetchAll(client, positions, { maxBytes: MIB })).map(({ values }) => values.length);
  };
  expect(await countsOf(Math.floor(2.7 * (batches[0]?.length ?? 0)))).toEqual([20]);
  expect(await countsOf(100, MIB, 1000)).toEqual([10, 30, 0]);
});

test("a consumer gets no record below a trim point or beyond a fork inside a batch", async () => {
  const records = someRecords(20);
  await send("cut", ...[records.slice(0, 10), records.slice(10)].map((half) => buildBatch(half, { compression: "snappy" })));
  await fork("cut", 14);
  await produce(client, "cut-fork", ["own"]);
  expect((await fetchFrom(client, { topic: "cut-fork", offset: 0 })).values).toEqual([...valuesOf(records.slice(0, 14)), "own"]);
  expect(await deleteRecords(client, "cut", 3)).toBe(3);
  expect((await fetchFrom(client, { topic: "cut", offset: 3 })).values).toEqual(valuesOf(records.slice(3)));
});

test("ListOffsets finds a record inside a batch, and ignores those beyond a fork", async () => {
  const batchAt = (...timestampsMs: number[]) =>
    buildBatch(someRecords(8), { compression: "zstd", timestampsMs: [...timestampsMs, 1, 1, 1, 1] });
  await send("times", batchAt(10, 30, 20, 5), batchAt(25, 26, 27, 28), batchAt(29, 40, 90, 50));
  const list = (topic: string, ...times: number[]) => Promise.all(times.map(async (time) => String(await listOffset(client, topic, time))));
  expect(await list("times", 0, 11, 30, 31, 41, 91, -3)).toEqual(["0,10", "1,30", "1,30", "17,40", "18,90", "-1,-1", "18,90"]);
  await fork("times", 18);
  await produce(client, "times-fork", ["own"], { timestampsMs: [45] });
  expect(await list("times-fork", 41, 46, -3)).toEqual(["18,45", "-1,-1", "18,45"]);
});

test("the timestamp type, the highest timestamp and the leader epoch of a producer are corrected", async () => {
  const batch = buildBatch(someRecords(), { compression: "lz4" });
  const wrong = editBatch(batch, (header) => {
    header.setInt16(format.ATTRIBUTES_AT, header.getInt16(format.ATTRIBUTES_AT) | 0x48);
    header.setBigInt64(format.MAX_TIMESTAMP_AT, -1n);
    header.setInt32(format.LEADER_EPOCH_AT, 7);
  });
  await send("corrected", wrong);
  expect(await fetchBytes("corrected")).toEqual(batch);
});

describe("a consumer that may lack a codec gets the records uncompressed", () => {
  test.each<[number, string, Compression[]]>([
    [9, "librdkafka", ["none", "gzip", "snappy", "lz4"]],
    [10, "librdkafka", [...COMPRESSIONS]],
    [11, "", ["none", "gzip"]],
    [12, "", [...COMPRESSIONS]],
    [12, "kafka-python", ["none", "gzip"]],
  ])("Fetch version %d, software %p", async (version, clientSoftwareName, kept) => {
    using consumer = await node.connect();
    if (clientSoftwareName !== "") await consumer.request("ApiVersions", 3, { clientSoftwareName, clientSoftwareVersion: "1" });
    for (const compression of COMPRESSIONS) {
      const [topic, records] = [`codec-${version}-${clientSoftwareName}-${compression}`, someRecords()];
      await send(topic, buildBatch(records, { compression }));
      const bytes = await fetchBytes(topic, version, consumer);
      expect(COMPRESSIONS[bytes[format.ATTRIBUTES_AT + 1] ?? 0]).toBe(kept.includes(compression) ? compression : "none");
      expect(valuesOf(readFetchedRecords(bytes))).toEqual(valuesOf(records));
    }
  });
});

test("the compressed batches of one request share a WAL write, and a corrupt one fails alone", async () => {
  const names = Array.from({ length: 8 }, (_, at) => `shared-${at}`);
  for (const name of names) await send(name, buildBatch([textRecord("opens the stream")]));
  const topicData = names.map((name, at) => {
    const batch = buildBatch(someRecords(at % 2 === 0 ? 1 : 200), { compression: "snappy" });
    const records = at === 3 ? editBatch(batch, (view) => view.setUint8(format.RECORDS_AT, 1)) : batch;
    return { name, partitionData: [{ index: 0, records }] };
  });
  const before = await walWrites();
  expect(await produceAll(client, { acks: -1, topicData })).toEqual([1, 1, 1, "UNKNOWN_SERVER_ERROR", 1, 1, 1, 1]);
  expect((await walWrites()) - before).toBe(1);
});
