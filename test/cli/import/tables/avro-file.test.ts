import { expect, test } from "bun:test";
import { deflateRawSync } from "node:zlib";
import { avroRecords } from "../../../../src/cli/import/tables/avro-file.ts";
import { AvroWriter } from "../../../../src/services/export/iceberg/avro.ts";

const MARKER = new Uint8Array(16).fill(7);
/** The numbers 1 and 2. */
const BLOCK = Uint8Array.of(2, 4);

function fileOf(codec: string, block: Uint8Array): Uint8Array {
  const file = new AvroWriter();
  file.bytes(Buffer.from("Obj\x01"));
  file.array(Object.entries({ "avro.schema": '"long"', "avro.codec": codec }), (pair) => {
    for (const text of pair) file.string(text);
  });
  file.bytes(MARKER);
  for (let blocks = 0; blocks < 2; blocks++) {
    file.long(2);
    file.blob(block);
    file.bytes(MARKER);
  }
  return file.written();
}

test.each([
  ["null", BLOCK],
  ["deflate", deflateRawSync(BLOCK)],
  ["zstandard", Bun.zstdCompressSync(BLOCK)],
  // The length, one literal, and the place of the checksum.
  ["snappy", Uint8Array.of(2, 4, ...BLOCK, 0, 0, 0, 0)],
])("every block is read with the codec %s", (codec, block) => {
  expect([...avroRecords(fileOf(codec, block))]).toEqual([1, 2, 1, 2]);
});

test("a cut file and an unknown codec are errors", () => {
  expect(() => [...avroRecords(fileOf("null", BLOCK).subarray(0, -1))]).toThrow("ends in the middle");
  expect(() => [...avroRecords(fileOf("xz", BLOCK))]).toThrow("xz is not supported");
});
