import { expect, test } from "bun:test";
import { shrinkUnderPressure } from "../../../src/domain/memory/cache-pressure.ts";
import { LruMap } from "../../../src/lib/collections/lru-map.ts";
import { ManualMemory } from "../../support/manual-memory.ts";

test.each([
  [0, 25],
  [40, 40],
  [200, 100],
])("a cache of 100 with a minimum of %d holds %d unless the level is ok, even from its start", (capacityMin, shrunk) => {
  const memoryPressure = new ManualMemory();
  memoryPressure.measure("short");
  const cache = new LruMap(100);
  shrinkUnderPressure(cache, { memoryPressure, capacity: 100, capacityMin });
  const capacities = [cache.capacity];
  for (const level of ["full", "ok", "short", "short"] as const) {
    memoryPressure.measure(level);
    capacities.push(cache.capacity);
  }
  expect(capacities).toEqual([shrunk, shrunk, 100, shrunk, shrunk]);
});
