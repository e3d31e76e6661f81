/** Fetch on partitions with gaps in their offsets. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { endOffsetOf } from "../../../../src/api/kafka/records/fetch-batch.ts";
import { encodeFetchPage } from "../../../../src/api/kafka/records/fetch-page.ts";
import { COUNT_AT, RECORDS_AT } from "../../../../src/engine/kafka-batch/batch-format.ts";
import { batchOf } from "../../../engine/records/record-fixtures.ts";
import { hideRecords } from "../../../support/hidden-records.ts";
import { buildBatch, readFetchedRecords, storeWrapped, textRecord } from "../support/batches.ts";
import { startKafkaNode } from "../support/nodes.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";
import { createStream, fetchFrom, produce } from "./requests.ts";

setDefaultTimeout(60_000);

const cleanup = new AsyncDisposableStack();
let client: RawKafkaClient;

beforeAll(async () => {
  cleanup.use(hideRecords());
  const node = cleanup.use(await startKafkaNode());
  client = await node.connect();
  await createStream(node, "t");
  await produce(client, "t", [..."---a-bc----d---"]);
});

afterAll(() => cleanup.disposeAsync());

async function fetchBatch(fetchOffset: number, maxWaitMs = 0, version = 12): Promise<Buffer> {
  const topics = [{ topic: "t", partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: 10_000 }] }];
  const { responses } = await client.request("Fetch", version, { topics, minBytes: 1, maxWaitMs });
  return Buffer.from(responses[0]?.partitions[0]?.records ?? []);
}

test("records keep their offsets, and their batch covers the gap after them", async () => {
  const batch = await fetchBatch(0);
  expect(readFetchedRecords(batch).map(({ offset }) => offset)).toEqual([3, 5, 6, 11]);
  expect(endOffsetOf(batch)).toBe(15);
});

test("a fetch with room for one record crosses any gap to find it", async () => {
  const offsets = [0, 4, 7].map(async (offset) => (await fetchFrom(client, { topic: "t", offset, bytesMax: 1 })).records);
  expect(await Promise.all(offsets)).toMatchObject([[{ offset: 3 }], [{ offset: 5 }], [{ offset: 11 }]]);
});

test("a fetch in a trailing gap gets an empty batch that ends at the tail, without its full wait", async () => {
  const batch = await fetchBatch(12, 2 ** 31 - 1);
  expect([batch.length, batch.readInt32BE(COUNT_AT), endOffsetOf(batch)]).toEqual([RECORDS_AT, 0, 15]);
  expect(await fetchBatch(15)).toHaveLength(0);
});

test("kafka-go, which an empty batch would send back to the start, gets none", async () => {
  expect(await fetchBatch(12, 0, 10)).toHaveLength(0);
});

function sliceAt(from: number) {
  return { batch: batchOf(from, 1000, [textRecord("v")]), from, to: from + 1 };
}

test("a page ends before a record that is too far away for an offset delta", () => {
  const { batches, next } = encodeFetchPage({ slices: [0, 2 ** 31 - 1, 2 ** 31 + 5].map(sliceAt), next: 2 ** 32 }, 1000);
  expect([batches.flatMap(readFetchedRecords).map(({ offset }) => offset), next]).toEqual([[0, 2 ** 31 - 1], 2 ** 31]);
});

test("a page continues across the gaps around a wrapped batch", () => {
  const wrapped = { batch: storeWrapped(buildBatch([textRecord("v".repeat(5000))]), 10), from: 10, to: 11 };
  const { batches, next } = encodeFetchPage({ slices: [sliceAt(2), wrapped, sliceAt(20)], next: 30 }, 10_000);
  expect([batches.flatMap(readFetchedRecords).map(({ offset }) => offset), next]).toEqual([[2, 10, 20], 30]);
});
