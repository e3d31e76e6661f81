/** Wrapped batches in the log cache and in data objects. */

import { expect, test } from "bun:test";
import { AMPLE_BUDGETS } from "../../../src/domain/memory/memory-budgets.ts";
import { isCompressed } from "../../../src/engine/objects/format.ts";
import { UnwrapCache } from "../../../src/engine/read/unwrap-cache.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import { searchByTime } from "../../../src/engine/search/time-search.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { buildBatch, storeWrapped, textRecord } from "../../api/kafka/support/batches.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { blocksOf, buildCompressedObjects } from "../objects/data-object-fixtures.ts";
import { SearchFixture } from "../search/search-fixture.ts";

const random = new SeededRandom(3);
const RECORDS_PER_BATCH = 10;
const VALUES = Array.from({ length: RECORDS_PER_BATCH }, () => random.bytes(1000).toBase64().padEnd(5000));
const SENT = buildBatch(
  VALUES.map((value) => textRecord(value)),
  { compression: "zstd" },
);

/** The last ten batches stay in the log cache. Batch `n` has the timestamp `100 * n`. */
async function streamOf(batchCount: number, blockBytesTarget = 64 * KIB) {
  const fixture = new SearchFixture({ blockBytesTarget });
  const stream = await fixture.create();
  for (let at = 0; at < batchCount; at++) {
    if (at === batchCount - 10) await fixture.upload();
    stream.pending.push(storeWrapped(SENT, at * RECORDS_PER_BATCH, 100 * at));
  }
  return { ...fixture.node(), entry: fixture.entry(stream), end: batchCount * RECORDS_PER_BATCH };
}

test.each([1000, 64 * KIB])(
  "with blocks of %d bytes, a page is limited by the records' size, and spans both stores",
  async (blockBytes) => {
    const { reader, entry, end } = await streamOf(30, blockBytes);
    const page = await reader.read(entry, { from: 7, end, recordsMax: 0, bytesMax: 280 * 5000 + 1 });
    const bodies = page.slices.flatMap(({ batch, from, to }) =>
      [...batch.records(from)].slice(0, to - from).map(({ body }) => String(Buffer.from(body ?? []))),
    );
    expect(bodies).toEqual(Array.from({ length: 280 }, (_, at) => VALUES[(at + 7) % RECORDS_PER_BATCH] ?? ""));
  },
);

test("a large page from the log cache is unwrapped over several turns, and only once", async () => {
  const { reader, entry, end } = await streamOf(10);
  const read = () => reader.read(entry, { from: 0, end, recordsMax: 0, bytesMax: MIB });
  const first = read();
  expect(first).toBeInstanceOf(Promise);
  expect((await first).next).toBe(end);
  expect(read()).toMatchObject({ next: end });
});

test("a search by append time finds the first retained record of a batch", async () => {
  const { reader, entry, end } = await streamOf(30);
  const find = (timeMs: number) => searchByTime(reader, { ...entry, startOffset: 13 }, end, timeMs);
  expect(await Promise.all([0, 101, 2500, 2901].map(find))).toEqual([
    { offset: 13, timestampMs: 100 },
    { offset: 20, timestampMs: 200 },
    { offset: 250, timestampMs: 2500 },
    { offset: end, timestampMs: null },
  ]);
});

test("a search by size counts batches as they were sent, and keeps whole ones", async () => {
  const { sizes, entry, end } = await streamOf(400);
  expect(await sizes.find(entry, end, 20 * SENT.length + 1)).toEqual({ offset: end - 210, keptBytes: 21 * SENT.length });
  // This size is estimated from the index.
  const keptBatches = (end - (await sizes.find(entry, end, 300 * SENT.length)).offset) / RECORDS_PER_BATCH;
  expect(keptBatches).toBeWithin(300, 310);
  expect(keptBatches).toBeInteger();
});

test("the cache of unwrapped batches evicts the least recently read", () => {
  const cache = new UnwrapCache();
  const batch = storeWrapped(SENT);
  for (let streamId = 0; streamId < 500; streamId++) {
    cache.add(streamId, batch);
    cache.find(0, batch);
  }
  expect(cache.sizeBytes).toBeLessThanOrEqual(AMPLE_BUDGETS.unwrapCacheBytes);
  expect([0, 1, 499].map((streamId) => cache.find(streamId, batch) !== undefined)).toEqual([true, false, true]);
});

test.each([
  ["large and compressed", false, SENT],
  ["large and hard to compress", false, buildBatch([textRecord(random.bytes(9000).toBase64())])],
  ["large and easy to compress", true, buildBatch([textRecord("abc".repeat(3000))])],
  ["small and compressed", true, buildBatch([textRecord("abc".repeat(300))], { compression: "gzip" })],
])("a block of wrapped batches that are %s is compressed: %p", async (_, expected, sent) => {
  const { count } = storeWrapped(sent);
  const batches = [0, 1, 2, 3].map((at) => storeWrapped(sent, at * count));
  const objects = await buildCompressedObjects([{ streamId: 1, tail: emptyTailState(4 * count), batches }]);
  expect(objects.flatMap(({ bytes }) => blocksOf(bytes).map(isCompressed))).toEqual([expected]);
});
