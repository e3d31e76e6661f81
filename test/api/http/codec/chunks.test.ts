import { expect, test } from "bun:test";
import { base64Chunks, collectPieces } from "../../../../src/api/http/codec/chunks.ts";
import { runInline } from "../../../../src/lib/async/work-queue.ts";
import { KIB } from "../../../../src/lib/units.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";

test("parts encode to one base64 value, wherever they are split", () => {
  const random = new SeededRandom(3);
  for (const length of [0, 1, 2, 3, 4, 48 * KIB - 1, 48 * KIB, 48 * KIB + 1, 200_000]) {
    const bytes = random.bytes(length);
    const cuts = [0, random.below(length + 1), random.below(length + 1), length].sort((left, right) => left - right);
    const parts = cuts.map((cut, index) => bytes.subarray(cuts[index - 1] ?? 0, cut));
    const text = Array.from(base64Chunks(parts), (chunk) => Buffer.from(chunk).toString("latin1")).join("");
    expect(text === bytes.toBase64()).toBe(true);
  }
});

test("pieces join small chunks, and split large ones without copying them", () => {
  const random = new SeededRandom(4);
  const large = random.bytes(1100 * KIB);
  const chunks = [...Array.from({ length: 50 }, () => random.bytes(KIB)), new Uint8Array(0), large, random.bytes(1)];
  const pieces = runInline(collectPieces(chunks));
  expect(pieces.map(({ length }) => length)).toEqual([48 * KIB, 514 * KIB, 512 * KIB, 76 * KIB, 1]);
  expect(pieces[2]?.buffer).toBe(large.buffer);
  expect(Buffer.concat(pieces).equals(Buffer.concat(chunks))).toBe(true);
});
