import { describe, expect, test } from "bun:test";
import { searchByTime, type TimePosition } from "../../../src/engine/search/time-search.ts";
import { codeOf } from "../../support/code-of.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { bodyOf, changeRandomly, type ModelStream, SearchFixture } from "./search-fixture.ts";

function expectedPosition({ records }: ModelStream, start: number, end: number, timeMs: number): TimePosition {
  const offset = records.findIndex(({ timestampMs }, at) => at >= start && at < end && timestampMs >= timeMs);
  return offset < 0 ? { offset: end, timestampMs: null } : { offset, timestampMs: records[offset]?.timestampMs ?? null };
}

/** A stream with one record per millisecond from 1001 on, and four records per block. */
async function longStream(objectCount: number, blocksPerObject: number) {
  const fixture = new SearchFixture({ blockBytesTarget: 512 });
  const stream = await fixture.create();
  for (let object = 0; object < objectCount; object++) {
    for (let record = 0; record < 4 * blocksPerObject; record++) fixture.append(stream, 1, [bodyOf(100)]);
    await fixture.upload();
  }
  return { fixture, stream, end: stream.records.length };
}

describe("searchByTime", () => {
  test.each([1, 2, 3, 4, 5, 6, 7, 8])("agrees with the model across the log cache, objects, trims and forks (seed %d)", async (seed) => {
    const random = new SeededRandom(seed);
    const fixture = new SearchFixture({ blockBytesTarget: 300, leafBytes: 128 });
    await changeRandomly(fixture, random, 500, 60);
    const { reader } = fixture.node();
    for (const stream of fixture.streams) {
      const entry = fixture.entry(stream);
      const times = new Set(stream.records.flatMap(({ timestampMs }) => [timestampMs, timestampMs + 1]));
      for (const timeMs of [0, ...times]) {
        const end = Math.max(entry.startOffset, stream.records.length - random.below(3));
        expect(await searchByTime(reader, entry, end, timeMs)).toEqual(expectedPosition(stream, entry.startOffset, end, timeMs));
      }
    }
  });

  test.each([
    [1, 4096],
    [64, 64],
    [512, 8],
  ])("reads a logarithmic number of blocks of %d objects with %d blocks each, and prefetches nothing", async (objectCount, blockCount) => {
    const { fixture, stream, end } = await longStream(objectCount, blockCount);
    const random = new SeededRandom(objectCount);
    for (let search = 0; search < 20; search++) {
      const offset = random.below(end);
      const { reader, blockCache } = fixture.node();
      const { result, readCount } = await fixture.counted(() => searchByTime(reader, fixture.entry(stream), end, 1001 + offset));
      expect(result).toEqual({ offset, timestampMs: 1001 + offset });
      // The first and the last block, and 13 steps. Each may need the head of an object or an index leaf.
      expect(readCount).toBeLessThanOrEqual(2 * 15);
      expect(blockCache.prefetchBytes).toBe(0);
    }
  });

  test("a time before the first record costs one block, and one after the last record two", async () => {
    const { fixture, stream, end } = await longStream(8, 8);
    const search = (timeMs: number) => fixture.counted(() => searchByTime(fixture.node().reader, fixture.entry(stream), end, timeMs));
    expect(await search(0)).toEqual({ result: { offset: 0, timestampMs: 1001 }, readCount: 2 });
    expect(await search(1001 + end)).toEqual({ result: { offset: end, timestampMs: null }, readCount: 4 });
  });

  test("a time within the log cache needs no store read", async () => {
    const { fixture, stream, end } = await longStream(8, 8);
    for (let record = 0; record < 50; record++) fixture.append(stream, 1, [bodyOf(100)]);
    const found = await fixture.counted(() => searchByTime(fixture.node().reader, fixture.entry(stream), end + 50, 1001 + end + 7));
    expect(found).toEqual({ result: { offset: end + 7, timestampMs: 1001 + end + 7 }, readCount: 0 });
  });

  test("continues at the new trim point if records are dropped during the search", async () => {
    const { fixture, stream, end } = await longStream(2, 8);
    const before = fixture.entry(stream);
    await fixture.trim(stream, 40);
    await fixture.merge(fixture.objectIds, 40);
    expect(await searchByTime(fixture.node().reader, before, end, 0)).toEqual({ offset: 40, timestampMs: 1041 });
    expect(await searchByTime(fixture.node().reader, before, end, 1051)).toEqual({ offset: 50, timestampMs: 1051 });
  });

  test("reports a missing object instead of a wrong position", async () => {
    const { fixture, stream, end } = await longStream(2, 8);
    fixture.store.objects.clear();
    expect(await codeOf(() => searchByTime(fixture.node().reader, fixture.entry(stream), end, 1010))).toBe("corrupt");
  });
});
