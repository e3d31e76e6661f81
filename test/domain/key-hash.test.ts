import { expect, test } from "bun:test";
import { HASH_SPACE, hashKey, hashKeyless, partitionOf, rangeIndexOf } from "../../src/domain/key-hash.ts";

// The values that Kafka's Java client computes, as signed integers.
test.each([
  ["21", -973932308],
  ["foobar", -790332482],
  ["a-little-bit-long-string", -985981536],
  ["a-little-bit-longer-string", -1486304829],
  ["abc", 479470107],
])("the key %s has the same hash as in Kafka", (key, hash) => {
  expect(hashKey(Buffer.from(key))).toBe(hash >>> 0);
});

test("a partition ignores the sign bit of the hash", () => {
  expect([partitionOf(0x80000005, 3), partitionOf(5, 3)]).toEqual([2, 2]);
});

test("a range holds its lower bound but not its upper one", () => {
  const ranges = [0, 10, 20].map((lo) => ({ lo, hi: lo === 20 ? HASH_SPACE : lo + 10 }));
  expect([0, 9, 10, 19, 20, HASH_SPACE - 1].map((hash) => rangeIndexOf(hash, ranges))).toEqual([0, 0, 1, 1, 2, 2]);
});

test("keyless records are hashed by producer, epoch and sequence", () => {
  expect(hashKeyless("p", 1n, 2n)).toBe(hashKey(Buffer.from("p/1/2")));
});
