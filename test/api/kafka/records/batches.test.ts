import { describe, expect, test } from "bun:test";
import { encodeFetchBatch } from "../../../../src/api/kafka/records/fetch-batch.ts";
import { PRODUCE_RECORDS_MAX } from "../../../../src/api/kafka/records/produce-batch.ts";
import { BATCH_HEADERS_MAX, RECORD_HEADERS_MAX } from "../../../../src/domain/limits.ts";
import { COMPRESSIONS } from "../../../../src/engine/kafka-batch/compression.ts";
import { buildBatch, createTimesOf, decodeNow, readFetchedRecords, storeRecords, textRecord, unpackRecords } from "../support/batches.ts";
import { GOLDEN_RECORDS, goldenBytes } from "../support/golden.ts";
import { invalidBatches } from "../support/invalid-batches.ts";
import { rejectionOf } from "../support/rejection.ts";

describe.each(["mixed", "plain"] as const)("the Java client's %s batch", (kind) => {
  const { records, timestampsMs } = GOLDEN_RECORDS[kind];

  test.each([...COMPRESSIONS])("is decoded with compression %s, and encoded again to the same bytes", (compression) => {
    const input = Buffer.from(goldenBytes(`${kind} ${compression}`));
    const batch = decodeNow(input, 12);
    expect(batch).toMatchObject({ compression, producer: null });
    expect(batch.records.batches.every(({ isPlain }) => isPlain)).toBe(kind === "plain");
    expect(unpackRecords(batch.records)).toEqual(records);
    expect(createTimesOf(batch.records)).toEqual(timestampsMs);
    expect(input.equals(goldenBytes(`${kind} ${compression}`))).toBe(true);
    expect(encodeFetchBatch(storeRecords(batch.records))).toEqual(goldenBytes(`${kind} none`));
  });
});

describe("produce", () => {
  test("an idempotent batch names its producer", () => {
    expect(decodeNow(goldenBytes("idempotent"), 12).producer).toEqual({
      producerId: 2n ** 63n - 1n,
      producerEpoch: 3,
      baseSequence: 9,
    });
  });

  test.each(["magic 0", "magic 1"])("a message with %s is rejected", (name) => {
    expect(rejectionOf(() => decodeNow(goldenBytes(name), 12))).toBe("INVALID_RECORD");
  });

  test.each(invalidBatches())("$name is rejected with $error", ({ batch, produceVersion, error }) => {
    expect(rejectionOf(() => decodeNow(batch, produceVersion))).toBe(error);
  });

  test("a compressed batch cannot hold unlimited records or headers", () => {
    const withHeaders = { ...textRecord(""), headers: Array(RECORD_HEADERS_MAX).fill({ name: "", value: null }) };
    for (const records of [
      Array(PRODUCE_RECORDS_MAX + 1).fill(textRecord("")),
      Array(BATCH_HEADERS_MAX / RECORD_HEADERS_MAX + 1).fill(withHeaders),
    ]) {
      const batch = buildBatch(records, { compression: "zstd" });
      expect(() => decodeNow(batch, 12)).toThrow(/has \d+ (records|headers), the limit is/);
    }
  });
});

describe("fetch", () => {
  test("an empty page has no bytes", () => {
    expect(encodeFetchBatch([])).toHaveLength(0);
  });

  test("parts of several stored batches become one batch, with their offsets and append times", () => {
    const base = 2 ** 40;
    const reference = { ...textRecord("claim"), headers: [{ name: "h", value: null }] };
    const first = storeRecords([textRecord("skipped"), textRecord("a")], base, 1000).map((slice) => ({ ...slice, from: base + 1 }));
    const second = storeRecords([{ ...reference, isReference: true }, textRecord("skipped")], base + 2, 2000);
    const bytes = encodeFetchBatch([...first, ...second.map((slice) => ({ ...slice, to: base + 3 }))], { leaderEpoch: 5 });
    expect(Buffer.from(bytes).readInt32BE(12)).toBe(5);
    expect(readFetchedRecords(bytes)).toEqual([
      { ...textRecord("a"), offset: base + 1, timestampMs: 1000 },
      { ...reference, offset: base + 2, timestampMs: 2000 },
    ]);
  });
});
