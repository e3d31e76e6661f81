import { expect, test } from "bun:test";
import { LruMap } from "../../../src/lib/collections/lru-map.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

test("evicts the least recently set entry, and set() makes an entry the newest", () => {
  const map = new LruMap<string, number>(2);
  map.set("a", 1);
  map.set("b", 2);
  map.set("a", 3);
  map.set("c", 4);
  expect(map.get("b")).toBeUndefined();
  expect([...map.values()]).toEqual([3, 4]);
  expect(map.size).toBe(2);
});

test("delete() frees capacity", () => {
  const map = new LruMap<string, number>(2);
  map.set("a", 1);
  map.set("b", 2);
  expect(map.delete("a")).toBe(true);
  expect(map.delete("a")).toBe(false);
  map.set("c", 3);
  expect([...map.values()]).toEqual([2, 3]);
});

test.each([1, 2, 5])("with capacity %d, matches a list model under random sets and deletes", (sizeMax) => {
  const map = new LruMap<number, number>(sizeMax);
  let list: [number, number][] = [];
  for (const [step, byte] of new SeededRandom(sizeMax).bytes(1000).entries()) {
    const key = byte % 8;
    list = list.filter(([other]) => other !== key);
    if (byte < 80) map.delete(key);
    else {
      map.set(key, step);
      list.push([key, step]);
      list = list.slice(-sizeMax);
    }
    expect([map.entries(), map.weight, map.size]).toEqual([list, list.length, list.length]);
  }
});

function weightedMap(): { map: LruMap<string, null>; evicted: string[] } {
  const evicted: string[] = [];
  const map = new LruMap<string, null>(10, (key) => evicted.push(key));
  for (const key of ["a", "b", "c"]) map.set(key, null, 3);
  return { map, evicted };
}

test("a heavy entry evicts as many of the oldest as it needs, and touch() protects one", () => {
  const { map, evicted } = weightedMap();
  map.touch("a");
  map.set("d", null, 7);
  expect([evicted, map.weight]).toEqual([["b", "c"], 10]);
});

test("an update replaces the entry's weight, and a delete is no eviction", () => {
  const { map, evicted } = weightedMap();
  map.set("a", null, 4);
  map.delete("b");
  expect([evicted, map.weight]).toEqual([[], 7]);
});

test("an entry that is heavier than the capacity evicts only itself", () => {
  const { map, evicted } = weightedMap();
  map.set("b", null, 11);
  expect([evicted, map.get("b"), map.weight]).toEqual([["b"], undefined, 6]);
});

test("resize() evicts at once, and can make room again", () => {
  const { map, evicted } = weightedMap();
  map.resize(4);
  expect(evicted).toEqual(["a", "b"]);
  map.resize(10);
  map.set("d", null, 7);
  expect(map.weight).toBe(10);
});
