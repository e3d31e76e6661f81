import { expect, test } from "bun:test";
import { concatBytes } from "../../../src/lib/bytes.ts";
import { endOfZstdFrame, zstdContentBytes, zstdInputOf } from "../../../src/lib/encoding/zstd-frame.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

test.each([0, 255, 256, 65_791, 65_792, 3_000_000])("reads the size of a frame of %d bytes", (bytes) => {
  for (const content of [new Uint8Array(bytes), new SeededRandom(1).bytes(bytes)]) {
    expect(zstdContentBytes(Bun.zstdCompressSync(content, { level: 1 }))).toBe(bytes);
  }
});

test("finds no size in a frame that is cut short or followed by another", () => {
  const frame = Bun.zstdCompressSync(new SeededRandom(1).bytes(300));
  for (let length = 0; length < frame.length; length++) expect(zstdContentBytes(frame.subarray(0, length))).toBeNull();
  expect(zstdContentBytes(concatBytes([frame, frame]))).toBeNull();
});

test("finds the end of each frame in a sequence, also of a skippable one", () => {
  const frame = Bun.zstdCompressSync(new SeededRandom(1).bytes(300_000));
  const skippable = Uint8Array.fromHex("5a2a4d18020000000102");
  const bytes = concatBytes([skippable, frame, Buffer.from("other data")]);
  const input = zstdInputOf(bytes);
  const frameEnd = skippable.length + frame.length;
  expect([0, skippable.length, frameEnd].map((at) => endOfZstdFrame(input, at))).toEqual([skippable.length, frameEnd, null]);
  expect(endOfZstdFrame({ ...input, sizeBytes: frameEnd - 1 }, skippable.length)).toBeGreaterThan(frameEnd - 1);
});
