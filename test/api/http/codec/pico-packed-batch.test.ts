import { describe, expect, test } from "bun:test";
import { JsonText } from "../../../../src/api/http/codec/json-text.ts";
import { packPicoBinaryBatch, packPicoJsonBatch } from "../../../../src/api/http/codec/pico-packed-batch.ts";
import { BATCH_RECORDS_MAX } from "../../../../src/domain/limits.ts";
import type { PackedRecords } from "../../../../src/engine/records/packed-records.ts";
import type { NewRecord } from "../../../../src/engine/records/record.ts";
import { encodePackedBatch } from "../../../../src/engine/records/record-batch.ts";
import { RecordBatchView } from "../../../../src/engine/records/record-batch-view.ts";
import { runInline } from "../../../../src/lib/async/work-queue.ts";
import { ByteWriter, utf8Encoder } from "../../../../src/lib/bytes.ts";
import { encodePicoBinaryAppend } from "../../../../src/wire/pico-binary-batch.ts";
import { decodePicoBinaryBatch, decodePicoJsonBatch } from "../../../support/pico-batches.ts";

interface TextRecord {
  readonly key?: string;
  readonly body: string;
}

const SAMPLES: readonly TextRecord[] = [
  { body: "plain, and longer than a short copy" },
  { body: "" },
  { key: "k", body: '{"é":"\\ \n\t/ 😀"} and a long run after the escapes' },
  { body: "no key after a key" },
  { body: "key last", key: "a key that is longer than a short copy" },
  { key: "", body: "x" },
];

const FORMATS = [
  {
    name: "binary",
    encode: (records: readonly TextRecord[]) =>
      encodePicoBinaryAppend(
        records.map(({ key, body }) => ({
          key: key === undefined ? null : utf8Encoder.encode(key),
          headers: [],
          body: utf8Encoder.encode(body),
        })),
      ),
    pack: packPicoBinaryBatch,
    decode: decodePicoBinaryBatch,
  },
  ...[0, 1].map((indent) => ({
    name: `JSON (indent ${indent})`,
    encode: (records: readonly TextRecord[]) => utf8Encoder.encode(JSON.stringify({ records }, null, indent)),
    pack: packPicoJsonBatch,
    decode: decodePicoJsonBatch,
  })),
];

/** Stores the records and reads them back. */
function unpack(packed: PackedRecords | null): NewRecord[] | undefined {
  return packed?.batches.flatMap((batch) => {
    const out = new ByteWriter();
    encodePackedBatch(out, 0, 0, batch);
    return [...new RecordBatchView(out.copy()).records()].map(({ key, headers, body }) => ({ key, headers, body }));
  });
}

describe.each(FORMATS)("packing a $name batch", ({ encode, pack, decode }) => {
  test("gives the records of the general decoder, in steps, and leaves the body unchanged", () => {
    const records = Array.from({ length: 6000 }, (_, at) => {
      const sample = SAMPLES[at < 1000 ? 0 : at % SAMPLES.length] as TextRecord;
      return { ...sample, body: sample.body.repeat(at % 4) };
    });
    const body = encode(records);
    const packed = runInline(pack(body));
    expect(body).toEqual(encode(records));
    expect(unpack(packed)).toEqual(decode(body));
    expect(packed?.extraBytes).toBe(records.reduce((sum, { key = "" }) => sum + key.length, 0));
    expect([...pack(body)].length).toBeGreaterThan(10);
  });

  test("after any change of one byte, gives up or agrees with the general decoder", () => {
    const valid = encode(SAMPLES);
    for (let at = 0; at < valid.length; at++) {
      const replaced = [0, 1, 0x20, 0x22, 0x2c, 0x5c, 0x75, 0x7d, 0xff].map((byte) => valid.with(at, byte));
      for (const body of [...replaced, valid.subarray(0, at), valid.filter((_, index) => index !== at)]) {
        const records = unpack(runInline(pack(body)));
        if (records !== undefined) expect(records).toEqual(decode(body));
      }
    }
  });

  test("gives up on no records, too many, and trailing bytes", () => {
    const many = (count: number) => encode(Array<TextRecord>(count).fill({ body: "" }));
    expect(runInline(pack(many(BATCH_RECORDS_MAX)))?.length).toBe(BATCH_RECORDS_MAX);
    for (const body of [many(0), many(BATCH_RECORDS_MAX + 1), Uint8Array.from([...many(1), 0x7d])])
      expect(runInline(pack(body))).toBeNull();
  });
});

test.each([
  '{"body":"a","body":"b"}',
  '{"key":"a","key":"b","body":""}',
  '{"key":"\\n","body":""}',
  '{"body":"\\u00e9"}',
  '{"body":null}',
  '{"key":"a"}',
  '{"body""key":"a","body":""}',
  '{"body":"","body_b64":"YQ=="}',
  '{"body":"","headers":[]}',
])("the JSON record %s is left to the general decoder", (record) => {
  expect(runInline(packPicoJsonBatch(utf8Encoder.encode(`{"records":[${record}]}`)))).toBeNull();
});

test("skipping JSON text stops at exactly the quotes, backslashes and control characters, at every alignment", () => {
  for (const filler of [0x20, 0x23, 0x5d, 0x80, 0xff]) {
    for (let byte = 0; byte < 256; byte++) {
      const stops = byte < 0x20 || byte === 0x22 || byte === 0x5c;
      const found = [8, 9, 10, 11].map((at) => new JsonText(new Uint8Array(1024).fill(filler).with(at, byte)).skip(0, 21));
      expect(found).toEqual(stops ? [8, 9, 10, 11] : [21, 21, 21, 21]);
    }
  }
});
