import { expect, test } from "bun:test";
import { PAGE_BYTES_MAX } from "../../../src/domain/limits.ts";
import { PageBuilder, ScanPageBuilder } from "../../../src/engine/read/page-builder.ts";
import { encodeRecordBatch } from "../../../src/engine/records/record-batch.ts";
import { RecordBatchView } from "../../../src/engine/records/record-batch-view.ts";
import { ByteWriter } from "../../../src/lib/bytes.ts";
import { record } from "../../support/test-node.ts";

/** Builds a batch of ten-byte records starting at `baseOffset`. */
function batchOf(baseOffset: number, count: number): RecordBatchView {
  const out = new ByteWriter(1024);
  const records = Array.from({ length: count }, () => record("0123456789"));
  encodeRecordBatch(out, baseOffset, 5, records);
  return new RecordBatchView(out.copy(), 0);
}

test("a page spans batches up to its end offset and no further", () => {
  const page = new PageBuilder(2, 7, 0, 1000);
  page.take(batchOf(0, 5));
  expect(page.isFull).toBe(false);
  page.take(batchOf(5, 5));
  expect(page.slices.map(({ from, to }) => [from, to])).toEqual([
    [2, 5],
    [5, 7],
  ]);
  expect(page.isFull).toBe(true);
});

test("a page ends at its record limit or its byte limit", () => {
  const byCount = new PageBuilder(0, 100, 3, 1000);
  byCount.take(batchOf(0, 5));
  expect([byCount.next, byCount.isFull]).toEqual([3, true]);
  const byBytes = new PageBuilder(0, 100, 0, 25);
  byBytes.take(batchOf(0, 5));
  expect([byBytes.next, byBytes.isFull]).toEqual([2, true]);
});

test("a page of a scan counts whole batches with their framing, and keeps to its offsets and its byte limit", () => {
  const whole = batchOf(5, 5);
  const page = new ScanPageBuilder(2, 100, 0, 30 + whole.byteLength + 25);
  for (const batch of [batchOf(0, 5), whole, batchOf(10, 5)]) page.take(batch);
  expect(page.slices.map(({ from, to }) => [from, to])).toEqual([
    [2, 5],
    [5, 10],
    [10, 12],
  ]);
  expect([page.recordCount, page.sizeBytes, page.isFull]).toEqual([10, 30 + whole.byteLength + 20, true]);
  const byEnd = new ScanPageBuilder(0, 3, 0, 1000);
  byEnd.take(batchOf(0, 5));
  expect([byEnd.next, byEnd.recordCount, byEnd.isFull]).toEqual([3, 3, true]);
});

test("the first record is included even if it exceeds the byte limit, but later ones are not", () => {
  const page = new PageBuilder(0, 100, 0, 1);
  page.take(batchOf(0, 5));
  expect([page.next, page.isFull]).toEqual([1, true]);
});

test("a batch's records past the limit are skipped, and the page continues with another stream's batch", () => {
  const page = new PageBuilder(0, 10, 0, 1000);
  page.take(batchOf(0, 5), 3);
  expect([page.next, page.isFull]).toEqual([3, false]);
  page.take(batchOf(3, 7));
  expect([page.next, page.isFull]).toEqual([10, true]);
});

test("a page that starts at its end offset is full and empty", () => {
  expect(new PageBuilder(4, 4, 0, 1000)).toMatchObject({ isFull: true, next: 4, slices: [] });
});

const header = { name: "", value: null };
test.each([
  { what: "empty records", record: { key: null, headers: [], body: null }, recordsMax: 65_536 },
  {
    what: "empty headers",
    record: { key: null, headers: Array.from({ length: 256 }, () => header), body: null },
    recordsMax: 256,
  },
])("$what fill a page too", ({ record, recordsMax }) => {
  const count = 10_000;
  const records = Array.from({ length: count }, () => record);
  const page = new PageBuilder(0, 20 * count, 0, PAGE_BYTES_MAX);
  for (let base = 0; !page.isFull; base += count) {
    const out = new ByteWriter(1024);
    encodeRecordBatch(out, base, 5, records);
    page.take(new RecordBatchView(out.copy(), 0));
  }
  expect(page.next).toBeGreaterThan(recordsMax / 4);
  expect(page.next).toBeLessThanOrEqual(recordsMax);
});

test("a page ends early if many gaps make it search the same batch over and over", () => {
  const count = 5000;
  const batch = batchOf(0, count);
  const everyOther = Array.from({ length: count }, (_, offset) => offset + 1);
  const pages: number[][] = [];
  for (let from = 0; from < count; ) {
    const page = new PageBuilder(from, count, 0, PAGE_BYTES_MAX);
    while (!page.isFull) {
      const limit = page.skip(everyOther, count);
      if (!page.isFull) page.take(batch, limit);
    }
    pages.push(page.slices.map((slice) => slice.from));
    from = page.next;
  }
  expect(pages.length).toBeWithin(2, 10);
  expect(pages.flat()).toEqual(Array.from({ length: count / 2 }, (_, at) => 2 * at));
});
