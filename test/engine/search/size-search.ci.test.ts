import { describe, expect, test } from "bun:test";
import type { SizePosition } from "../../../src/engine/search/size-search.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { inLongRun } from "../../support/long-run.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { TestNode } from "../../support/test-node.ts";
import { bodyOf, changeRandomly, type ModelStream, SearchFixture } from "./search-fixture.ts";

function expectedPosition({ records }: ModelStream, start: number, bytes: number): SizePosition {
  let offset = records.length;
  let keptBytes = 0;
  while (offset > start && keptBytes < bytes) keptBytes += records[--offset]?.sizeBytes ?? 0;
  return { offset, keptBytes };
}

function bytesFrom({ records }: ModelStream, offset: number): number {
  return records.slice(offset).reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

/** Checks that the records from `offset` on hold at least `bytes`, and at most `excess` times as much. */
function expectKept(stream: ModelStream, { offset }: SizePosition, bytes: number, excess: number): void {
  expect(bytesFrom(stream, offset)).toBeGreaterThanOrEqual(bytes);
  expect(bytesFrom(stream, offset)).toBeLessThanOrEqual(bytes * excess);
}

/** Uploads an object with about 1 MiB of the stream, in 1,000 records. */
async function uploadObject(fixture: SearchFixture, stream: ModelStream): Promise<number | null> {
  const records = Array.from({ length: 10 }, () => bodyOf(KIB));
  for (let batch = 0; batch < 100; batch++) fixture.append(stream, 1, records);
  return fixture.upload();
}

describe("SizeSearch", () => {
  test.each([1, 2, ...inLongRun(3, 4, 5, 6)])(
    "is exact for small sizes across the log cache, objects, trims and forks (seed %d)",
    async (seed) => {
      const random = new SeededRandom(seed);
      const fixture = new SearchFixture({ blockBytesTarget: 2000, leafBytes: 128 });
      await changeRandomly(fixture, random, 500, 1000);
      const { sizes } = fixture.node();
      for (const stream of fixture.streams) {
        const entry = fixture.entry(stream);
        const total = bytesFrom(stream, entry.startOffset);
        for (const bytes of [0, 1, total, total + 1, ...Array.from({ length: 20 }, () => random.below(total))]) {
          expect(await sizes.find(entry, stream.records.length, bytes)).toEqual(expectedPosition(stream, entry.startOffset, bytes));
        }
      }
    },
  );

  test.each([1, ...inLongRun(2, 3)])("stays exact while streams change between searches (seed %d)", async (seed) => {
    const random = new SeededRandom(seed);
    const fixture = new SearchFixture({ blockBytesTarget: 2000 });
    const { sizes } = fixture.node();
    for (let round = 0; round < 20; round++) {
      await changeRandomly(fixture, random, 40, 2000);
      await fixture.upload();
      for (const stream of fixture.streams) {
        const entry = fixture.entry(stream);
        expect(await sizes.find(entry, stream.records.length, 200 * KIB)).toEqual(expectedPosition(stream, entry.startOffset, 200 * KIB));
      }
    }
  });

  test.each([1, 2, ...inLongRun(3, 4)])("is close for large sizes of irregular records (seed %d)", async (seed) => {
    const random = new SeededRandom(seed);
    const fixture = new SearchFixture({ blockBytesTarget: 8 * KIB, leafBytes: 512 });
    await changeRandomly(fixture, random, 400, 500);
    const stream = fixture.streams.at(-1) ?? (await fixture.create());
    while (bytesFrom(stream, fixture.entry(stream).startOffset) < 3 * MIB) {
      for (let batch = 0; batch < 1000; batch++) fixture.append(stream, random.below(300), [bodyOf(random.below(500))]);
      await changeRandomly(fixture, random, 20, 500);
      await fixture.upload();
    }
    const bytes = MIB + 1 + random.below(MIB);
    expectKept(stream, await fixture.node().sizes.find(fixture.entry(stream), stream.records.length, bytes), bytes, 1.03);
  });

  test("does not count the framing of tiny records", async () => {
    const fixture = new SearchFixture();
    const stream = await fixture.create();
    const records = Array.from({ length: 1000 }, () => bodyOf(8));
    for (let batch = 0; batch < 200; batch++) fixture.append(stream, 1, records);
    await fixture.upload();
    const found = await fixture.node().sizes.find(fixture.entry(stream), stream.records.length, 1_200_000);
    expectKept(stream, found, 1_200_000, 1.05);
  });

  test("keeps enough if older records have more framing than the newest", async () => {
    const fixture = new SearchFixture();
    const stream = await fixture.create();
    for (let batch = 0; batch < 10_000; batch++) fixture.append(stream, 60_000, [{ ...bodyOf(200), key: new Uint8Array(1) }]);
    for (let batch = 0; batch < 1000; batch++) fixture.append(stream, 0, [bodyOf(200)]);
    await fixture.upload();
    expectKept(stream, await fixture.node().sizes.find(fixture.entry(stream), 11_000, 2_000_000), 2_000_000, 1.03);
  });

  test("by default, keeps a stream of a few MiB below its limit whole, however many headers its older records have", async () => {
    const fixture = new SearchFixture();
    const stream = await fixture.create();
    const headers = Array.from({ length: 8 }, () => ({ name: "h", value: new Uint8Array(1) }));
    for (let batch = 0; batch < 60; batch++) fixture.append(stream, 1, Array(1000).fill({ ...bodyOf(20), headers }));
    for (let batch = 0; batch < 8; batch++) fixture.append(stream, 1, Array(1000).fill(bodyOf(36)));
    await fixture.upload();
    expect(await fixture.node().defaultSizes.find(fixture.entry(stream), 68_000, 2_500_000)).toEqual({ offset: 0, keptBytes: 2_448_000 });
  });

  test("counts the records that another object holds between two blocks", async () => {
    const fixture = new SearchFixture({ blockBytesTarget: 8 * KIB });
    const stream = await fixture.create();
    const [first, , third] = [
      await uploadObject(fixture, stream),
      await uploadObject(fixture, stream),
      await uploadObject(fixture, stream),
    ];
    await fixture.merge([first ?? 0, third ?? 0]);
    expectKept(stream, await fixture.node().sizes.find(fixture.entry(stream), 3000, 2500 * KIB), 2500 * KIB, 1.01);
  });

  test("reads a few blocks per object at first, and then only new objects and the one with the result", async () => {
    const fixture = new SearchFixture({ blockBytesTarget: 8 * KIB });
    const stream = await fixture.create();
    for (let object = 0; object < 32; object++) await uploadObject(fixture, stream);
    // Without a block cache, every block that the search needs is a store read.
    const { sizes, blockCache } = fixture.node(0);
    const bytes = 30_500 * KIB;
    const find = () => fixture.counted(() => sizes.find(fixture.entry(stream), stream.records.length, bytes));
    const cached = await fixture.counted(() => fixture.node().sizes.find(fixture.entry(stream), stream.records.length, bytes));
    expectKept(stream, cached.result, bytes, 1.01);
    // The 31 objects have about 4,400 blocks. Of each, the search reads the head and the last block.
    expect(cached.readCount).toBeLessThanOrEqual(2 * 31 + 1);
    expect((await find()).result).toEqual(cached.result);
    for (let round = 1; round <= 5; round++) {
      await uploadObject(fixture, stream);
      const { result, readCount } = await find();
      expectKept(stream, result, bytes, 1.01);
      expect(readCount).toBeLessThanOrEqual(20);
      await fixture.trim(stream, result.offset);
    }
    expect(blockCache.prefetchBytes).toBe(0);
  });

  test("a stream below the size that has not changed needs no store read", async () => {
    const fixture = new SearchFixture();
    const stream = await fixture.create();
    await uploadObject(fixture, stream);
    const { sizes } = fixture.node(0);
    const find = () => fixture.counted(() => sizes.find(fixture.entry(stream), 1000, 2 * MIB));
    const { result } = await find();
    expect(result.offset).toBe(0);
    expect(await find()).toEqual({ result, readCount: 0 });
  });
});

test("the engine's search by size leaves the block cache to readers", async () => {
  const node = await new TestNode().start(1);
  await node.create("/s");
  for (const body of ["one", "two", "three"]) await node.append("/s", body);
  await node.engine.uploadNow();
  const entry = node.metadata.view.streamByName("/s");
  if (entry === null) throw new Error("the stream is missing");
  expect(await node.engine.findBySize(entry, 3, 6)).toEqual({ offset: 1, keptBytes: 8 });
  expect([node.engine.cache.entryCount, node.blockCache.count]).toEqual([0, 0]);
  node.kill();
});
