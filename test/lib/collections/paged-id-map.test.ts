import { expect, test } from "bun:test";
import { PagedIdMap } from "../../../src/lib/collections/paged-id-map.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

/** Draws ids from small, widely separated clusters, some above 32 bits, so that ids repeat. */
function drawId(random: SeededRandom): number {
  return random.below(4) * 2 ** 40 + random.below(8) * 255 + random.below(3);
}

test("behaves like a Map", () => {
  const random = new SeededRandom(1);
  const [map, model] = [new PagedIdMap<number>(), new Map<number, number>()];
  for (let step = 0; step < 5000; step++) {
    const id = drawId(random);
    if (random.below(2) === 0) for (const each of [map, model]) each.set(id, step);
    else for (const each of [map, model]) each.delete(id);
    expect([map.size, map.get(id), [...map.ids()].sort()]).toEqual([model.size, model.get(id), [...model.keys()].sort()]);
  }
});

test("iteration during changes visits each remaining id once and skips deleted ids", () => {
  for (let seed = 1; seed <= 100; seed++) {
    const random = new SeededRandom(seed);
    const map = new PagedIdMap<number>();
    for (const id of Array.from({ length: 60 }, () => drawId(random))) map.set(id, id);
    const staying = new Set(map.ids());
    const met: number[] = [];
    for (const id of map.ids()) {
      expect(map.get(id)).toBe(id);
      met.push(id);
      const [deleted, added] = [drawId(random), drawId(random)];
      map.delete(deleted);
      staying.delete(deleted);
      map.set(added, added);
    }
    expect(met.filter((id) => staying.has(id)).sort()).toEqual([...staying].sort());
  }
});
