import { describe, expect, test } from "bun:test";
import { EMPTY_BYTES } from "../../../src/lib/bytes.ts";
import { decodeLz4Block } from "../../../src/lib/encoding/lz4-block.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { damage, encodeBlock, randomBlock } from "../../support/lz4-blocks.ts";
import { decodeByReference, hasRegularEnd } from "../../support/lz4-reference.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

const counting = (length: number): Uint8Array => Uint8Array.from({ length }, (_, at) => (at % 100) + 1);
const END = { literals: Uint8Array.of(99) };

/** Fails unless both decoders give the same result. Returns whether the block is valid. */
function expectSameAsReference(block: Uint8Array, bytesMax: number, history: Uint8Array = EMPTY_BYTES): boolean {
  const out = new Uint8Array(history.length + bytesMax);
  out.set(history);
  const end = decodeByReference(block, out, history.length, out.length, 0);
  const expected = end === null ? null : { borrowedBytes: out.subarray(history.length, end), hasRegularEnd: hasRegularEnd(block) };
  expect(decodeLz4Block(block, bytesMax, history)).toEqual(expected);
  return end !== null;
}

test("a match of any distance and length is copied exactly, if it fits", () => {
  const literals = counting(70);
  for (let distance = 1; distance <= literals.length; distance++) {
    for (let length = 4; length < 140; length++) {
      const repeated = Array.from({ length }, (_, at) => literals.length - distance + (at % distance) + 1);
      const expected = Uint8Array.of(...literals, ...repeated, 99);
      const block = encodeBlock([{ literals, match: { distance, length } }, END]);
      expect(decodeLz4Block(block, expected.length)?.borrowedBytes).toEqual(expected);
      expect(decodeLz4Block(block, expected.length - 1)).toBeNull();
    }
  }
});

test.each([0, 1, 100, 65_533])("a match reaches the start of a history of %d bytes, and no further", (historyBytes) => {
  const history = counting(historyBytes);
  const blockWith = (distance: number) => encodeBlock([{ literals: Uint8Array.of(1), match: { distance, length: 4 } }, END]);
  expect(decodeLz4Block(blockWith(historyBytes + 1), KIB, history)?.borrowedBytes[1]).toBe(1);
  for (const distance of [0, historyBytes + 2, 65_535]) expect(decodeLz4Block(blockWith(distance), KIB, history)).toBeNull();
});

test("the longest distance reaches into a longer history", () => {
  const history = counting(100_000);
  const block = encodeBlock([{ literals: EMPTY_BYTES, match: { distance: 65_535, length: 50 } }, END]);
  expect(decodeLz4Block(block, KIB, history)?.borrowedBytes.subarray(0, 50)).toEqual(history.subarray(-65_535, -65_485));
});

test.each([
  ["literals", [0xf0]],
  ["a match", [0x1f, 7, 1, 0]],
])("a length of %s that would wrap around 32 bits is rejected", (_, start) => {
  const block = new Uint8Array(start.length + Math.ceil(2 ** 32 / 255) + 2).fill(255).fill(0, -2);
  block.set(start);
  expect(decodeLz4Block(block, MIB)).toBeNull();
});

test("a block whose output the decoder cannot address gets a clear error", () => {
  expect(() => decodeLz4Block(new Uint8Array(9 * MIB), 2 ** 31)).toThrow("write smaller blocks");
});

describe("the decoder agrees with the reference", () => {
  test("on random blocks, valid and damaged, with any history and limit", () => {
    const random = new SeededRandom(1);
    let validCount = 0;
    for (let round = 0; round < 10_000; round++) {
      const history = random.bytes(random.pick([0, 0, 10, 200]));
      const { block, length } = randomBlock(random, random.below(400), history.length);
      expect(expectSameAsReference(block, length, history)).toBe(true);
      expectSameAsReference(block, random.below(length), history);
      expectSameAsReference(block, length, history.subarray(random.below(history.length + 1)));
      if (expectSameAsReference(damage(random, block), length + random.below(300), history)) validCount += 1;
    }
    expect(validCount).toBeWithin(1000, 9000);
  });

  test("on a block that is cut at every position", () => {
    const { block, length } = randomBlock(new SeededRandom(2), 8 * KIB);
    for (let cut = 0; cut <= block.length; cut++) expectSameAsReference(block.subarray(0, cut), length);
  });

  test.each([64 * KIB, 300 * KIB, 4 * MIB])("on a block of %d bytes", (bytes) => {
    const random = new SeededRandom(bytes);
    const history = random.bytes(70 * KIB);
    const { block, length } = randomBlock(random, bytes, history.length);
    expect(expectSameAsReference(block, length, history)).toBe(true);
    for (let round = 0; round < 10; round++) expectSameAsReference(damage(random, block), length, history);
  });
});

test("no byte that an earlier block left in the decoder's memory reaches a result", () => {
  const random = new SeededRandom(3);
  // To stand for any earlier block, the test fills all the memory that its own blocks can reach.
  const earlier = encodeBlock([{ literals: new Uint8Array(64 * KIB) }]);
  const memory = new Uint8Array(decodeLz4Block(earlier, 64 * KIB)?.borrowedBytes.buffer ?? new ArrayBuffer(0), 0, 32 * KIB);
  for (let round = 0; round < 4000; round++) {
    const history = counting(random.pick([0, 0, 30]));
    // Some blocks count on more history than they get, so their matches start just before it.
    const { block, length } = randomBlock(random, random.below(200), history.length + random.pick([0, 0, 0, 1, 20]));
    const sent = round % 4 === 0 ? block : damage(random, block);
    // Read as a token, a length or a distance, these take different paths.
    for (const stale of [0x00, 0x01, 0xa5, 0xff]) {
      memory.fill(stale);
      expectSameAsReference(sent, length + 100, history);
    }
  }
  // The view was the decoder's memory throughout.
  decodeLz4Block(Uint8Array.of(0x10, 42), 1);
  expect(memory.subarray(0, 2)).toEqual(Uint8Array.of(0x10, 42));
});
