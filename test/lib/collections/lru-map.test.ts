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
    expect([map.entries(), map.oldestKey, map.size]).toEqual([list, list[0]?.[0], list.length]);
  }
});
