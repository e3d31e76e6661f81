import { expect, test } from "bun:test";
import { KIB } from "../../../src/lib/limits.ts";
import { base64Chunks } from "../../../src/protocol/codec/chunks.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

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
