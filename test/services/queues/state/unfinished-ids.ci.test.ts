import { expect, test } from "bun:test";
import { digestOf } from "../../../../src/services/queues/state/deduplication/job-ids.ts";
import { UnfinishedIds } from "../../../../src/services/queues/state/deduplication/unfinished-ids.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";

const POSITION_COUNT = 30_000;
const DIGESTS = Array.from({ length: POSITION_COUNT / 3 }, (_, index) => digestOf(Buffer.from(`id ${index}`)));

/** Three positions share each id. Stream ids and offsets exceed 32 bits. */
function rowAt(index: number) {
  const position = { streamId: 2 ** 33 + (index % 5), offset: 2 ** 35 + index };
  return {
    position,
    digest: DIGESTS[index % DIGESTS.length],
    segmentId: index % 5,
    offset: index % 7 === 0 ? index : position.offset,
    timestampMs: 1000 + index,
    createdAtMs: index % 3 === 0 ? 500 : null,
    isHolder: index % 2 === 0,
    hasOutput: index % 11 === 0,
  };
}

test("the table agrees with a set while it grows and shrinks, and a pass over it misses no row that stays", () => {
  const table = new UnfinishedIds(POSITION_COUNT);
  const present = new Set<number>();
  const random = new SeededRandom(1);
  const change = (addShare: number): number => {
    const index = Math.floor(random.fraction() * POSITION_COUNT);
    const row = rowAt(index);
    const namesakes = [2, 1, 0].map((third) => (index % DIGESTS.length) + third * DIGESTS.length);
    const latest = namesakes.find((each) => present.has(each));
    expect([table.findLatest(row.digest, () => true), table.remove(row.position)]).toEqual([
      latest === undefined ? undefined : rowAt(latest),
      present.delete(index) ? row : undefined,
    ]);
    if (random.fraction() < addShare && table.add(row)) present.add(index);
    return index;
  };
  for (const addShare of [0.9, 0, 0.6]) {
    const unseen = new Set(present);
    for (const { timestampMs } of table.all()) {
      unseen.delete(timestampMs - 1000);
      unseen.delete(change(addShare));
    }
    expect(unseen.size).toBe(0);
    for (let count = 0; count < 2 * POSITION_COUNT; count++) change(addShare);
    expect(table.size).toBe(present.size);
  }
});

test("a full table refuses new rows, but loads those of a node with more memory", () => {
  const table = new UnfinishedIds(1);
  expect([table.add(rowAt(0)), table.add(rowAt(1)), table.refusedCount]).toEqual([true, false, 1]);
  table.apply({ unfinishedIds: [rowAt(2)] });
  expect([...table.all()]).toEqual([rowAt(2), rowAt(0)]);
});
