import { expect, test } from "bun:test";
import { PrunedMap } from "../../../src/lib/collections/pruned-map.ts";

test("the size follows the useful entries, even if the oldest one stays useful", () => {
  let newest = 0;
  const map = new PrunedMap(100_000, (key) => key === 0 || key > newest - 1000);
  let largestSize = 0;
  for (; newest < 20_000; newest++) {
    map.set(newest, "value");
    largestSize = Math.max(largestSize, map.size);
  }
  expect(largestSize).toBeLessThanOrEqual(2000);
  expect([map.get(0), map.get(1), map.get(19_000)]).toEqual(["value", undefined, "value"]);
});

test("useful entries are still bounded, and each set costs at most two checks on average", () => {
  let checkCount = 0;
  const map = new PrunedMap(5000, () => ++checkCount > 0);
  for (let key = 0; key < 20_000; key++) map.set(key, "value");
  expect([map.size, map.entries()[0]?.[0]]).toEqual([5000, 15_000]);
  expect(checkCount).toBeLessThanOrEqual(40_000);
});
