import { describe, expect, test } from "bun:test";
import { RECORDS_AT } from "../../../../src/engine/kafka-batch/batch-format.ts";
import { concatBytes, utf8Encoder } from "../../../../src/lib/bytes.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { buildBatch, compress, decodeNow, decompressNow, lz4Frame, textRecord, unpackRecords } from "../support/batches.ts";
import { GOLDEN_TEXT, goldenBytes } from "../support/golden.ts";
import { rejectionOf } from "../support/rejection.ts";

const payloadOf = (name: string): Uint8Array => goldenBytes(name).subarray(RECORDS_AT);
const content = payloadOf("mixed none");

test.each(["gzip", "snappy", "lz4", "zstd"] as const)("the limit on the output of %s is exact", (codec) => {
  expect(decompressNow(codec, payloadOf(`mixed ${codec}`), content.length)).toEqual(content);
  expect(rejectionOf(() => decompressNow(codec, payloadOf(`mixed ${codec}`), content.length - 1))).toBe("MESSAGE_TOO_LARGE");
});

test.each(["gzip", "snappy", "zstd"] as const)("concatenated %s streams are all read", (codec) => {
  const stream = payloadOf(`mixed ${codec}`);
  expect(decompressNow(codec, concatBytes([stream, stream]), MIB)).toEqual(concatBytes([content, content]));
});

test.each(["gzip", "snappy", "lz4"] as const)("truncated %s is rejected", (codec) => {
  for (const cut of [1, 5, 20]) {
    expect(rejectionOf(() => decompressNow(codec, payloadOf(`mixed ${codec}`).subarray(0, -cut), MIB))).toBe("UNKNOWN_SERVER_ERROR");
  }
});

describe("a bomb is refused without being expanded", () => {
  /** Each ends in bytes that are malformed, so a decoder that got that far would give another error. */
  const repeat = (part: Uint8Array, count: number): Uint8Array => concatBytes([...Array(count).fill(part), part.subarray(0, 12)]);

  test.each(["gzip", "zstd"] as const)("%s of 4 GiB", (codec) => {
    const bomb = repeat(compress(codec, new Uint8Array(4 * MIB)), 1024);
    expect(rejectionOf(() => decompressNow(codec, bomb, MIB))).toBe("MESSAGE_TOO_LARGE");
  });

  test("lz4 of 256 MiB", () => {
    const block = Uint8Array.of(0x1f, 0, 1, 0, ...Array(256).fill(255), 0, 0);
    const bomb = lz4Frame([...Array(4096).fill(block), Uint8Array.of(0xf0)]);
    expect(rejectionOf(() => decompressNow("lz4", bomb, MIB))).toBe("MESSAGE_TOO_LARGE");
  });

  test("snappy that declares 2 MiB, or more than its size allows", () => {
    const declaring2Mib = Uint8Array.of(0x80, 0x80, 0x80, 0x01);
    expect(rejectionOf(() => decompressNow("snappy", concatBytes([declaring2Mib, new Uint8Array(MIB)]), MIB))).toBe("MESSAGE_TOO_LARGE");
    expect(() => decompressNow("snappy", declaring2Mib, 16 * MIB)).toThrow("impossible length");
  });
});

test("the number of snappy blocks is bounded", () => {
  const blocks = concatBytes([payloadOf("mixed snappy").subarray(0, 16), ...Array(20_000).fill(Uint8Array.of(0, 0, 0, 1, 0))]);
  expect(() => decompressNow("snappy", blocks, MIB)).toThrow("more than 16384 blocks");
});

test("raw snappy", () => {
  expect(decompressNow("snappy", goldenBytes("snappy raw"), MIB)).toEqual(GOLDEN_TEXT);
});

describe("lz4", () => {
  test("a converted batch keeps its records when the next one is decompressed", () => {
    const records = ["a", "b"].map((letter) => textRecord(letter.repeat(100)));
    const batches = records.map((record) => decodeNow(buildBatch([record], { compression: "lz4" })));
    expect(batches.flatMap((batch) => unpackRecords(batch.records))).toEqual(records);
  });

  test("the content size and all checksums are verified", () => {
    const frame = goldenBytes("lz4 with checksums");
    expect(decompressNow("lz4", frame, MIB)).toEqual(GOLDEN_TEXT);
    for (const at of [6, 25, frame.length - 1]) {
      expect(() => decompressNow("lz4", frame.with(at, (frame[at] ?? 0) ^ 1), MIB)).toThrow("checksum does not match");
    }
  });

  test("a match reaches into the previous block only if blocks are linked", () => {
    const blocks = [Uint8Array.of(0x20, 97, 98), Uint8Array.of(0x01, 2, 0, 0x10, 99)];
    expect(decompressNow("lz4", lz4Frame(blocks, { flags: 0x40 }), MIB)).toEqual(utf8Encoder.encode("abababac"));
    expect(() => decompressNow("lz4", lz4Frame(blocks), MIB)).toThrow("a block is malformed");
  });
});
