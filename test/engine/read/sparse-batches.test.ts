/** Sparse batches in data objects: reads and searches agree with a plain list of the remaining records. */
import { expect, test } from "bun:test";
import { unwrapBatch } from "../../../src/engine/kafka-batch/wrapping.ts";
import type { StoredRecord } from "../../../src/engine/records/record.ts";
import { encodeRecordBatch } from "../../../src/engine/records/record-batch.ts";
import { RecordBatchView, RecordCursor } from "../../../src/engine/records/record-batch-view.ts";
import { SparseBatchWriter } from "../../../src/engine/records/sparse-batch-writer.ts";
import { searchByCreateTime } from "../../../src/engine/search/create-time-search.ts";
import { searchByTime } from "../../../src/engine/search/time-search.ts";
import { ByteWriter } from "../../../src/lib/bytes.ts";
import { MIB } from "../../../src/lib/units.ts";
import { buildBatch, storeWrapped, textRecord } from "../../api/kafka/support/batches.ts";
import { batchOf, RandomRecords, withGaps } from "../records/record-fixtures.ts";
import { SearchFixture } from "../search/search-fixture.ts";

async function store(batches: readonly RecordBatchView[]) {
  const fixture = new SearchFixture({ blockBytesTarget: 1000 });
  const stream = await fixture.create();
  stream.pending.push(...batches);
  await fixture.upload();
  const node = fixture.node();
  const [entry, end] = [fixture.entry(stream), batches.at(-1)?.endOffset ?? 0];
  const read = async (from: number, recordsMax = 0, bytesMax = MIB, to = end) => {
    const { slices, next, recordCount } = await node.reader.read(entry, { from, end: to, recordsMax, bytesMax });
    const records = slices.flatMap((slice) => [...slice.batch.records(slice.from)].filter(({ offset }) => offset < slice.to));
    expect(recordCount).toBe(records.length);
    for (const slice of slices) expect(records.map(({ offset }) => offset)).toContainValues([slice.from, slice.to - 1]);
    return { records, next };
  };
  const findByCreateTime = (time: number | "highest") => searchByCreateTime(node.reader, entry, end, { time, pause: async () => {} });
  return { ...node, entry, end, read, findByCreateTime };
}

/** Batches from HTTP and from Kafka, of which about `share` of the records remain. */
async function randomStream(seed: number, share: number) {
  const random = new RandomRecords(seed);
  const batches: RecordBatchView[] = [];
  for (let at = 0; at < 40; at++) {
    const [offset, timeMs] = [batches.at(-1)?.endOffset ?? 0, 1000 + 10 * at];
    const records = random.records(1 + random.below(8), random.happens(0.3));
    if (random.happens(0.6)) batches.push(batchOf(offset, timeMs, records));
    else
      batches.push(
        ...kafkaBatches(
          offset,
          timeMs,
          records.map(() => random.below(2000)),
        ),
      );
  }
  const kept = batches.flatMap((batch) => [...batch.records()]).filter(() => random.happens(share));
  return { ...(await store(withGaps(batches, (offset) => kept.some((record) => record.offset === offset)))), kept, random };
}

function wrappedBatch(offset: number, timeMs: number, timestampsMs: number[]): RecordBatchView {
  const records = timestampsMs.map((time) => textRecord("v".repeat(5000), `key ${time}`));
  return storeWrapped(buildBatch(records, { compression: "zstd", timestampsMs }), offset, timeMs);
}

function kafkaBatches(offset: number, timeMs: number, timestampsMs: number[]): RecordBatchView[] {
  return unwrapBatch(wrappedBatch(offset, timeMs, timestampsMs));
}

const SHARES = [0, 0.03, 0.5, 1];

test.each(SHARES)("pages of any size return each remaining record once, if a share of %d remains", async (share) => {
  const { kept, random, read, end } = await randomStream(1, share);
  for (let round = 0; round < 10; round++) {
    const from = round === 0 ? 0 : random.below(end);
    const to = round === 0 ? end : from + random.below(end - from + 1);
    const records: StoredRecord[] = [];
    for (let next = from; next < to; ) {
      const page = await read(next, random.below(5), 1 + random.below(9000), to);
      if (page.records.length === 0) expect(page.next).toBe(to);
      expect(page.next).toBeWithin(next + 1, to + 1);
      records.push(...page.records);
      next = page.next;
    }
    expect(records).toEqual(kept.filter(({ offset }) => offset >= from && offset < to));
  }
});

test.each(SHARES)("searches by time and size find the right record, if a share of %d remains", async (share) => {
  const { kept, random, read, reader, sizes, entry, end, findByCreateTime } = await randomStream(2, share);
  const created = kept.map(({ offset, eventTimeMs, timestampMs }) => ({ offset, createTimeMs: eventTimeMs ?? timestampMs }));
  for (let round = 0; round < 30; round++) {
    const timeMs = 990 + random.below(420);
    const { offset } = await searchByTime(reader, entry, end, timeMs);
    expect((await read(offset, 1)).records[0]).toEqual(kept.find(({ timestampMs }) => timestampMs >= timeMs));
    const createTimeMs = random.below(2100);
    expect(await findByCreateTime(createTimeMs)).toEqual(created.find((record) => record.createTimeMs >= createTimeMs) ?? null);
  }
  expect(await findByCreateTime("highest")).toEqual(created.toSorted((a, b) => b.createTimeMs - a.createTimeMs)[0] ?? null);
  const sizeFrom = async (from: number) => (await reader.read(entry, { from, end, recordsMax: 0, bytesMax: MIB })).sizeBytes;
  for (const bytes of [1, 100, 20_000, MIB]) {
    const { offset, keptBytes } = await sizes.find(entry, end, bytes);
    expect(keptBytes).toBe(await sizeFrom(offset));
    if (offset > 0) expect(keptBytes).toBeGreaterThanOrEqual(bytes);
    expect(await sizeFrom(offset + 1)).toBeLessThan(bytes);
  }
});

test("gaps of more than 2^32 offsets are stored and crossed", async () => {
  const offsets = [2 ** 33, 2 ** 33 + 1, 2 ** 35];
  const batches: RecordBatchView[] = [];
  const writer = new SparseBatchWriter(0, (batch) => batches.push(batch));
  for (const [at, offset] of offsets.entries()) writer.add(batchOf(offset, 1000 + at, [textRecord("v", "k")]).cursorAt(offset));
  writer.finish(2 ** 36);
  const { read, reader, entry, end } = await store(batches);
  expect(await read(0)).toMatchObject({ records: offsets.map((offset) => ({ offset })), next: 2 ** 36 });
  expect(await read(2 ** 35 + 1)).toEqual({ records: [], next: 2 ** 36 });
  expect((await read((await searchByTime(reader, entry, end, 1002)).offset)).records).toMatchObject([{ offset: 2 ** 35 }]);
});

test("a wrapped batch is passed on between gaps, and the highest create time is that of a remaining record", async () => {
  const batches: RecordBatchView[] = [];
  const writer = new SparseBatchWriter(0, (batch) => batches.push(batch));
  const wrapped = wrappedBatch(5, 1000, [70, 60]);
  writer.addWrapped(wrapped);
  writer.finish(10);
  expect(batches.map(({ count, recordCount }) => `${recordCount} of ${count}`)).toEqual(["0 of 5", "2 of 2", "0 of 3"]);
  expect(batches[1]).toBe(wrapped);
  // The running maximum of this batch is that of a removed record.
  const later = new ByteWriter();
  encodeRecordBatch(later, 10, 50, [textRecord("v")], 9000);
  const { findByCreateTime } = await store([...batches, new RecordBatchView(later.copy())]);
  expect(await findByCreateTime("highest")).toEqual({ offset: 5, createTimeMs: 70 });
});

test("a record keeps its key position and its mark as a payload reference", () => {
  const [batch] = withGaps([batchOf(0, 1, [textRecord("a"), { ...textRecord("b", "key"), isReference: true }])], (offset) => offset === 1);
  const cursor = batch?.seek(0);
  expect(cursor).toMatchObject({ offset: 1, keyLength: 3, isReference: true });
  expect(Buffer.from(batch?.bytes.subarray(cursor?.keyStart).subarray(0, 3) ?? []).toString()).toBe("key");
});

test("a sparse batch whose record lies beyond its offsets is corrupt", () => {
  const [batch] = withGaps([batchOf(0, 1, [textRecord("a"), textRecord("b")])], (offset) => offset === 1);
  const bytes = new Uint8Array(batch?.bytes ?? []);
  new DataView(bytes.buffer).setUint32(13, 1);
  expect(() => new RecordCursor(new RecordBatchView(bytes)).next()).toThrow("a record lies beyond its offsets");
});
