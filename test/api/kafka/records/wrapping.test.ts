/** Which batches are wrapped, and that wrapping accepts and stores the same as converting. */
import { expect, test } from "bun:test";
import { constants, zstdCompressSync } from "node:zlib";
import { WRAPPED_DECOMPRESSED_BYTES_MAX } from "../../../../src/api/kafka/records/produce-batch.ts";
import { RECORDS_AT } from "../../../../src/engine/kafka-batch/batch-format.ts";
import { COMPRESSIONS, type Compression } from "../../../../src/engine/kafka-batch/compression.ts";
import { unwrapBatch } from "../../../../src/engine/kafka-batch/wrapping.ts";
import { WrappedBatch } from "../../../../src/engine/records/packed-records.ts";
import { RecordBatchView } from "../../../../src/engine/records/record-batch-view.ts";
import { concatBytes } from "../../../../src/lib/bytes.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import {
  buildBatch,
  compress,
  decodeNow,
  decodeOrWrap,
  editBatch,
  lz4Frame,
  storeRecords,
  storeWrapped,
  textRecord,
  withPayload,
} from "../support/batches.ts";
import { rejectionOf } from "../support/rejection.ts";

const random = new SeededRandom(2);
const LARGE = textRecord(random.bytes(6000).toBase64());
const SMALL = {
  ...textRecord("value", "key"),
  headers: [
    { name: "naïve", value: null },
    { name: "n", value: Uint8Array.of(1) },
  ],
};
const BATCH = buildBatch([SMALL, { ...SMALL, body: null }, textRecord(""), LARGE], { timestampsMs: [5, -1, 2 ** 40, 7] });
const PLAIN = BATCH.subarray(RECORDS_AT);

function isWrapped(batch: Uint8Array): boolean {
  return decodeOrWrap(batch).records.batches[0] instanceof WrappedBatch;
}

function recordsOf(batches: readonly RecordBatchView[]) {
  return batches.flatMap((batch) => [...batch.records()]);
}

function xerial(block: Uint8Array, version = 1): Uint8Array {
  const header = Buffer.from("82534e4150505900000000000000000100000000", "hex");
  header.writeInt32BE(version, 8);
  header.writeInt32BE(block.length, 16);
  return concatBytes([header, block]);
}

test("a batch is converted if it is small and compression gains nothing, or if it expands a lot", () => {
  expect(isWrapped(BATCH)).toBe(true);
  expect(isWrapped(buildBatch([SMALL]))).toBe(false);
  expect(isWrapped(buildBatch([SMALL], { compression: "gzip" }))).toBe(false);
  expect(isWrapped(buildBatch(Array(20).fill(SMALL), { compression: "gzip" }))).toBe(true);
  expect(isWrapped(buildBatch([LARGE, textRecord("a".repeat(WRAPPED_DECOMPRESSED_BYTES_MAX))], { compression: "zstd" }))).toBe(false);
});

test("the usual forms of each codec are wrapped", () => {
  for (const codec of COMPRESSIONS) expect([codec, isWrapped(withPayload(BATCH, codec, compress(codec, PLAIN)))]).toEqual([codec, true]);
  expect(isWrapped(withPayload(BATCH, "snappy", xerial(compress("snappy", PLAIN))))).toBe(true);
  const params = { [constants.ZSTD_c_checksumFlag]: 1, [constants.ZSTD_c_contentSizeFlag]: 0 };
  expect(isWrapped(withPayload(BATCH, "zstd", zstdCompressSync(PLAIN, { params })))).toBe(true);
});

const HALVES = [PLAIN.subarray(0, 100), PLAIN.subarray(100)];

test.each<[string, Compression, Uint8Array]>([
  ["two gzip members", "gzip", concatBytes(HALVES.map((half) => compress("gzip", half)))],
  ["bytes after a gzip member", "gzip", concatBytes([compress("gzip", PLAIN), new Uint8Array(3)])],
  ["two snappy streams", "snappy", concatBytes(HALVES.map((half) => xerial(compress("snappy", half))))],
  ["an unknown snappy version", "snappy", xerial(compress("snappy", PLAIN), 0)],
  ["dependent lz4 blocks", "lz4", lz4Frame(HALVES, { isCompressed: false, flags: 0x40 })],
  ["a zstd frame without its end", "zstd", zstdCompressSync(PLAIN, { params: { [constants.ZSTD_c_checksumFlag]: 1 } }).subarray(0, -2)],
  ["a wrong offset delta", "none", PLAIN.with(3, 2)],
  ["a null key of length -2", "none", PLAIN.with(Buffer.from(PLAIN).indexOf(Uint8Array.of(4, 1, 0, 0)) + 1, 3)],
])("a batch with %s, which a consumer might not read, is converted", (_, codec, payload) => {
  const batch = withPayload(BATCH, codec, payload);
  expect(isWrapped(batch)).toBe(false);
  expect(decodeOrWrap(batch).records.length).toBe(4);
});

test.each(["gzip", "snappy", "lz4", "zstd"] as const)("a batch is rejected if the start of more %s follows its records", (codec) => {
  const whole = compress(codec, PLAIN);
  for (const length of [1, 2, 3, 4, 8]) {
    const batch = withPayload(BATCH, codec, concatBytes([whole, whole.subarray(0, length)]));
    expect(() => decodeOrWrap(batch)).toThrow(`cannot decompress the ${codec} record batch`);
  }
});

test.each([
  [7, 5, true],
  [8, 4, false],
  [6, 5, false],
  [300, 20, true],
])("an lz4 block that ends with a match of %d bytes and %d literals is wrapped: %p", (matched, literals, expected) => {
  const batch = buildBatch([LARGE, textRecord("a".repeat(400))]);
  const plain = batch.subarray(RECORDS_AT);
  const head = plain.subarray(0, -matched - literals);
  const more = (length: number) => (length < 15 ? [] : [...Array(Math.floor((length - 15) / 255)).fill(255), (length - 15) % 255]);
  const first = [0xf0 | Math.min(15, matched - 4), ...more(head.length), ...head, 1, 0, ...more(matched - 4)];
  const last = [Math.min(15, literals) << 4, ...more(literals), ...plain.subarray(-literals)];
  expect(isWrapped(withPayload(batch, "lz4", lz4Frame([Uint8Array.from([...first, ...last])])))).toBe(expected);
});

test("after any change of a byte, wrapping rejects what converting rejects, and otherwise unwraps to the same records", () => {
  let wrappedCount = 0;
  for (let round = 0; round < 3000; round++) {
    const batch = editBatch(BATCH, (view) => view.setUint8(21 + random.below(130), random.below(256)));
    const rejection = rejectionOf(() => decodeNow(batch));
    expect(rejectionOf(() => decodeOrWrap(batch))).toBe(rejection);
    if (rejection !== "NONE" || !isWrapped(batch)) continue;
    wrappedCount += 1;
    const { records } = decodeNow(batch);
    expect(recordsOf(unwrapBatch(storeWrapped(batch, 9)))).toEqual(recordsOf(storeRecords(records, 9).map((slice) => slice.batch)));
    expect(decodeOrWrap(batch).records.sizeBytes).toBe(records.sizeBytes);
  }
  expect(wrappedCount).toBeGreaterThan(100);
});

test("a stored batch whose records are damaged is corrupt", () => {
  const { bytes, bodiesStart } = storeWrapped(withPayload(BATCH, "lz4", compress("lz4", PLAIN)));
  expect(() => unwrapBatch(new RecordBatchView(bytes.with(bodiesStart + RECORDS_AT, 0)))).toThrow(
    expect.objectContaining({ code: "corrupt" }),
  );
});
