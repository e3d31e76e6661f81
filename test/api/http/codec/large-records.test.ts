import { expect, test } from "bun:test";
import { CHUNK_BYTES, type Chunks } from "../../../../src/api/http/codec/chunks.ts";
import { jsonStringChunks, validUtf8Chunks } from "../../../../src/api/http/codec/json-string.ts";
import { picoBinaryRecordParts, picoJsonRecordChunks } from "../../../../src/api/http/codec/large-records.ts";
import { encodePicoJsonRecord } from "../../../../src/api/http/codec/pico-json-batch.ts";
import { encodeTopicBinary, encodeTopicJson, topicJsonChunks } from "../../../../src/api/http/codec/topic-page.ts";
import type { StoredRecord } from "../../../../src/engine/records/record.ts";
import { runInline } from "../../../../src/lib/async/work-queue.ts";
import { ByteWriter } from "../../../../src/lib/bytes.ts";
import { encodePicoBinaryRecord } from "../../../../src/wire/pico-binary-batch.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";

const ASCII = String.fromCharCode(...Array.from({ length: 128 }, (_, code) => code));
const TEXT = `\uFEFF${ASCII}${"é€😀\u2028".repeat(20)}`.repeat(300);
const TEXTS = ["", "hi", TEXT, `a${TEXT}`, `ab${TEXT}`, `abc${TEXT}`, "x".repeat(3 * CHUNK_BYTES), "\0".repeat(2 * CHUNK_BYTES)];
const VALUES = [null, new Uint8Array(100_000).fill(0xff), ...TEXTS.map((text) => Buffer.from(text))];

const BASE: StoredRecord = { offset: 7, timestampMs: 1_760_000_000_123, key: null, headers: [], body: null };
const RECORDS = VALUES.flatMap((value): StoredRecord[] => [
  { ...BASE, body: value },
  { ...BASE, key: value },
  { ...BASE, headers: [{ name: "only", value }] },
  {
    ...BASE,
    key: Uint8Array.of(0xff),
    headers: ['"first"', "second"].map((name, at) => ({ name, value: VALUES[at] ?? null })),
    body: value,
  },
]);

function isSame(chunks: Chunks, expected: string | Uint8Array): boolean {
  return Buffer.concat([...chunks]).equals(Buffer.from(expected));
}

test("JSON in chunks has the same bytes, wherever characters are split", () => {
  expect(RECORDS.findIndex((record) => !isSame(picoJsonRecordChunks(record), encodePicoJsonRecord(record)))).toBe(-1);
});

test("no chunk of JSON grows with the record", () => {
  const lengths = RECORDS.flatMap((record) => Array.from(picoJsonRecordChunks(record), ({ length }) => length));
  expect(Math.max(...lengths)).toBe(6 * CHUNK_BYTES);
});

test("a binary record in parts has the same bytes, and shares its body", () => {
  for (const record of RECORDS) {
    const whole = new ByteWriter();
    encodePicoBinaryRecord(whole, record);
    const parts = picoBinaryRecordParts(record);
    expect(isSame(parts, whole.written())).toBe(true);
    expect((parts[1] ?? null) === record.body).toBe(true);
  }
});

test("a topic page with large records has the same bytes in chunks and parts", () => {
  const records = RECORDS.map((record, segmentId) => ({ segmentId, record }));
  expect(isSame(topicJsonChunks(records), runInline(encodeTopicJson(records)))).toBe(true);
  const whole = new ByteWriter();
  whole.u8(2);
  whole.u32(records.length);
  for (const { segmentId, record } of records) {
    whole.u32(segmentId);
    encodePicoBinaryRecord(whole, record);
  }
  expect(isSame(runInline(encodeTopicBinary(records)), whole.written())).toBe(true);
});

test("invalid UTF-8 becomes the same JSON string in chunks as at once", () => {
  const cutOff = Buffer.from(`${TEXT}😀`).subarray(0, -1);
  for (const bytes of [new SeededRandom(5).bytes(5 * CHUNK_BYTES), cutOff]) {
    const expected = JSON.stringify(new TextDecoder("utf-8", { ignoreBOM: true }).decode(bytes));
    expect(isSame(jsonStringChunks(validUtf8Chunks(bytes)), expected)).toBe(true);
  }
});
