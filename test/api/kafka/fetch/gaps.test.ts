/** Fetch on partitions with gaps in their offsets. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { endOffsetOf } from "../../../../src/api/kafka/records/fetch-batch.ts";
import { encodeFetchPage } from "../../../../src/api/kafka/records/fetch-page.ts";
import { BASE_TIMESTAMP_AT } from "../../../../src/engine/kafka-batch/batch-format.ts";
import { batchOf } from "../../../engine/records/record-fixtures.ts";
import { hideRecords } from "../../../support/hidden-records.ts";
import { createStream, fetchFrom, produce } from "../data/requests.ts";
import {
  buildBatch,
  isControlBatch,
  readFetchedBatch,
  readFetchedRecords,
  splitBatches,
  storeWrapped,
  textRecord,
} from "../support/batches.ts";
import { startKafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";

setDefaultTimeout(180_000);

const cleanup = new AsyncDisposableStack();
let client: RawKafkaClient;

beforeAll(async () => {
  cleanup.use(hideRecords());
  const node = cleanup.use(await startKafkaNode());
  client = await node.connect();
  for (const name of ["t", "times"]) await createStream(node, name);
  await produce(client, "t", [..."---a-bc----d---"]);
});

afterAll(() => cleanup.disposeAsync());

async function fetchBatches(fetchOffset: number, { topic = "t", version = 12, maxWaitMs = 0, maxBytes = 20_000 } = {}): Promise<Buffer[]> {
  const topics = [{ topic, partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: 10_000 }] }];
  const { responses } = await client.request("Fetch", version, { topics, minBytes: 1, maxWaitMs, maxBytes });
  return splitBatches(responses[0]?.partitions[0]?.records ?? null);
}

function summaryOf(batch: Buffer): string {
  return `${isControlBatch(batch) ? "control" : "records"} ${readFetchedBatch(batch).map(({ offset }) => offset)} to ${endOffsetOf(batch)}`;
}

test("records keep their offsets, and only a control batch covers the gap after them", async () => {
  expect((await fetchBatches(0)).map(summaryOf)).toEqual(["records 3,5,6,11 to 12", "control 14 to 15"]);
});

test("a fetch with room for one record crosses any gap to find it", async () => {
  const offsets = [0, 4, 7].map(async (offset) => (await fetchFrom(client, { topic: "t", offset, bytesMax: 1 })).records);
  expect(await Promise.all(offsets)).toMatchObject([[{ offset: 3 }], [{ offset: 5 }], [{ offset: 11 }]]);
});

test("a fetch in a trailing gap gets a commit marker without waiting, however little room it has", async () => {
  const batches = await fetchBatches(12, { maxWaitMs: 2 ** 31 - 1, maxBytes: 1 });
  expect(batches.flatMap(readFetchedBatch)).toMatchObject([{ offset: 14, key: Uint8Array.of(0, 0, 0, 1), body: new Uint8Array(6) }]);
  expect(await fetchBatches(15)).toEqual([]);
});

test("sarama gets a control batch, but the clients that would deliver it as a record do not", async () => {
  expect((await fetchBatches(12, { version: 10 })).map(summaryOf)).toEqual(["control 14 to 15"]);
  expect(await fetchBatches(12, { version: 10, maxBytes: 10_000 })).toEqual([]);
  expect(await fetchBatches(12, { version: 4 })).toEqual([]);
});

test("a record without a timestamp does not give a joined batch a negative base", async () => {
  for (const timestampMs of [-1, 1000]) await produce(client, "times", ["a"], { timestampsMs: [timestampMs] });
  const batches = await fetchBatches(0, { topic: "times" });
  expect(batches.map((batch) => batch.readBigInt64BE(BASE_TIMESTAMP_AT))).toEqual([0n]);
  expect(batches.flatMap(readFetchedBatch)).toMatchObject([{ timestampMs: -1 }, { timestampMs: 1000 }]);
});

function sliceAt(from: number) {
  return { batch: batchOf(from, 1000, [textRecord("v")]), from, to: from + 1 };
}

test("a page ends before a record that is too far away for an offset delta", () => {
  const { chunks: batches, next } = encodeFetchPage({ slices: [0, 2 ** 31 - 1, 2 ** 31 + 5].map(sliceAt), next: 2 ** 32 }, 1000);
  expect([batches.flatMap(readFetchedRecords).map(({ offset }) => offset), next]).toEqual([[0, 2 ** 31 - 1], 2 ** 31]);
});

test("a page continues across the gaps around a wrapped batch", () => {
  const wrapped = { batch: storeWrapped(buildBatch([textRecord("v".repeat(5000))]), 10), from: 10, to: 11 };
  const { chunks: batches, next } = encodeFetchPage({ slices: [sliceAt(2), wrapped, sliceAt(20)], next: 30 }, 10_000);
  expect([batches.flatMap(readFetchedRecords).map(({ offset }) => offset), next]).toEqual([[2, 10, 20], 30]);
});
