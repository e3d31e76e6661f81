import { expect, test } from "bun:test";
import { ABSENT, FULL, KeyMap } from "../../../src/engine/cleaning/key-map.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

test("keys that differ in one bit or only in their length are told apart, wherever they lie", () => {
  const keys: Uint8Array[] = [];
  for (let length = 0; length <= 40; length++) {
    keys.push(new Uint8Array(length));
    for (let bit = 0; bit < 8 * length; bit++) keys.push(new Uint8Array(length).fill(1 << (bit & 7), bit >> 3, (bit >> 3) + 1));
  }
  const map = new KeyMap(keys.length, new SeededRandom(1));
  expect(new Set(keys.map((key, at) => map.put(key, 0, key.length, at)))).toEqual(new Set([ABSENT]));
  expect(keys.map((key) => map.put(Uint8Array.of(7, ...key, 7), 1, key.length, 0))).toEqual(keys.map((_, at) => at));
});

test("a full map takes no new key, but still replaces the others", () => {
  const map = new KeyMap(1, new SeededRandom(1));
  const bytes = Uint8Array.of(1, 2);
  expect([map.put(bytes, 0, 1, 5), map.put(bytes, 1, 1, 6), map.put(bytes, 0, 1, 7)]).toEqual([ABSENT, FULL, 5]);
  expect([map.has(bytes, 0, 1), map.has(bytes, 1, 1)]).toEqual([true, false]);
});
