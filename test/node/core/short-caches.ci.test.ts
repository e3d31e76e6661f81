/** The engine's caches on a node that is short of memory. */
import { expect, spyOn, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { coreSettings } from "../../support/core-settings.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { ManualMemory } from "../../support/manual-memory.ts";
import { memoryBackends, startMemoryCore } from "../../support/memory-core.ts";
import { record } from "../../support/test-node.ts";

const STREAM_MIB = 24;
const RECORDS_PER_MIB = 16;

async function startWithStream(blockCacheBytes: number) {
  const clock = new ManualClock();
  const memoryPressure = new ManualMemory();
  const deps = { ...memoryBackends(clock), memoryPressure, settings: coreSettings({ logCacheBytes: 8 * MIB, blockCacheBytes }) };
  const core = await startMemoryCore(clock, deps);
  const stream = { name: "/s", contentType: "text/plain" };
  await settled(core.streams.create({ ...stream, ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null, records: [] }));
  for (let count = 0; count < STREAM_MIB; count++) {
    const records = Array.from({ length: RECORDS_PER_MIB }, () => ({ ...record(""), body: randomBytes(MIB / RECORDS_PER_MIB) }));
    await settled(
      core.streams.append({ name: "/s", records, close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null }),
    );
  }
  await settled(core.engine.uploadNow());
  const readAll = async (): Promise<void> => {
    for (let from = 0; from < STREAM_MIB * RECORDS_PER_MIB; ) {
      from = (await settled(core.streams.read({ name: "/s", from, recordsMax: 1000, bytesMax: 256 * KIB }))).next;
    }
  };
  return { core, memoryPressure, store: deps.store, readAll, [Symbol.dispose]: () => core.abandon() };
}

test("the caches shrink at once, stay small, and grow again when the level is ok", async () => {
  using node = await startWithStream(40 * MIB);
  const { blockCache, engine } = node.core;
  const areAboveQuarter = (): boolean[] => [blockCache.bytes > 10 * MIB, engine.cache.sizeBytes > 2 * MIB];
  await node.readAll();
  expect(areAboveQuarter()).toEqual([true, true]);
  node.memoryPressure.measure("short");
  expect(areAboveQuarter()).toEqual([false, false]);
  await node.readAll();
  expect([...areAboveQuarter(), engine.pageCache.sizeBytesMax]).toEqual([false, false, 8 * MIB]);
  node.memoryPressure.measure("ok");
  await node.readAll();
  expect(blockCache.bytes).toBeGreaterThan(10 * MIB);
  expect([engine.cache.sizeBytesMax, engine.pageCache.sizeBytesMax]).toEqual([8 * MIB, 32 * MIB]);
}, 120_000);

test.each([8, 24, 100])(
  "after a block cache of %d MiB has shrunk, a reader still fetches each byte once, and ahead",
  async (cacheMib) => {
    using node = await startWithStream(cacheMib * MIB);
    node.memoryPressure.measure("short");
    const reads = spyOn(node.store, "read");
    const prefetches = spyOn(node.core.blockCache, "prefetch");
    await node.readAll();
    const fetchedBytes = reads.mock.calls.reduce((sum, [, range]) => sum + (range?.end ?? 0) - (range?.start ?? 0), 0);
    const prefetchedCount = prefetches.mock.results.reduce((sum, { value }) => sum + Number(value), 0);
    expect(fetchedBytes / MIB).toBeWithin(STREAM_MIB - 2, STREAM_MIB + 1);
    expect(prefetchedCount / node.core.blockCache.missCount).toBeGreaterThan(0.75);
  },
  120_000,
);
