import { expect, test } from "bun:test";
import { IndexedHeap } from "../../../src/lib/collections/indexed-heap.ts";
import { randomBelow } from "../../../src/lib/random.ts";
import { SeededRandom } from "../../support/seeded-random.ts";

test("the lowest key is on top after any pushes and removals", () => {
  const random = new SeededRandom(1);
  const items = Array.from({ length: 60 }, () => ({ key: randomBelow(random, 40), heapIndex: -1 }));
  const heap = new IndexedHeap<(typeof items)[number]>(({ key }) => key);
  for (let step = 0; step < 3000; step++) {
    const item = step % 5 === 0 ? heap.peek() : items[randomBelow(random, items.length)];
    if (item?.heapIndex === -1) heap.push(item);
    else if (item !== undefined) heap.remove(item);
    const keys = items.filter(({ heapIndex }) => heapIndex >= 0).map(({ key }) => key);
    expect([heap.size, heap.peek()?.key ?? Number.POSITIVE_INFINITY]).toEqual([keys.length, Math.min(...keys)]);
  }
});
