/** Checks the engine's stats after a known amount of work. */
import { describe, expect, test } from "bun:test";
import { MemoryObjectStore } from "../../src/io/storage/memory-object-store.ts";
import { PicoError } from "../../src/lib/errors.ts";
import { MIB } from "../../src/lib/units.ts";
import { gate } from "../support/gated-wal.ts";
import { ManualClock, quiet, settled } from "../support/manual-clock.ts";
import { TestNode } from "../support/test-node.ts";

/** Fails the first `failures` creates of data objects, and counts the successful ones. */
class FailingStore extends MemoryObjectStore {
  failures = 0;
  objects = 0;
  objectBytes = 0;
  override async create(key: string, bytes: Uint8Array): Promise<"created" | "exists"> {
    if (!key.includes("/data/")) return super.create(key, bytes);
    if (this.failures-- > 0) throw new PicoError("storage_failed", "the bucket says 503");
    this.objects += 1;
    this.objectBytes += bytes.length;
    return super.create(key, bytes);
  }
}

describe("engine stats", () => {
  test("a segment counts as pending while in flight, and its bytes and duration are recorded once it is durable", async () => {
    const clock = new ManualClock();
    const { wal, gated } = gate();
    const node = await settled(new TestNode({ clock, wal }).start(1));
    await settled(node.create("/a"));
    expect(node.engine.stats.wal).toMatchObject({ segmentCount: 0, segmentBytes: 0, inFlightCount: 0, undurableBytes: 0 });
    gated().hold();
    const append = node.append("/a", "x".repeat(1000));
    while (node.engine.stats.wal.inFlightCount < 1) await quiet();
    await clock.advance(250);
    const { wal: open, backlogBytes, backlogCostBytes, oldestPendingAgeMs } = node.engine.stats;
    expect(open.inFlightCount).toBe(1);
    expect(open.undurableBytes).toBeGreaterThan(1000);
    expect(open.segmentCount).toBe(0);
    expect(backlogBytes).toBeGreaterThan(1000);
    expect(backlogCostBytes).toBeGreaterThan(backlogBytes);
    expect(oldestPendingAgeMs).toBe(250);
    gated().release();
    await settled(append);
    const { wal: durable } = node.engine.stats;
    expect(durable).toMatchObject({ segmentCount: 1, segmentBytes: open.undurableBytes, inFlightCount: 0, undurableBytes: 0 });
    expect([durable.flushes.count, durable.flushes.sumMs]).toEqual([1, 250]);
  });

  test("an upload reports failures while it retries, and its objects once it is committed", async () => {
    const clock = new ManualClock();
    const store = new FailingStore(clock);
    const node = await settled(new TestNode({ clock, store }).start(1));
    const [loop] = node.engine.loops;
    await settled(node.create("/a"));
    await settled(node.append("/a", "x"));
    await clock.advance(3000);
    expect(loop).toMatchObject({ name: "upload", lastSuccessMs: 3000, failures: 0, lastError: null });
    // Five failed creates make one failed upload attempt.
    store.failures = 10;
    const upload = node.engine.uploadNow();
    while ((loop?.failures ?? 0) < 1) await clock.advance(100);
    expect(loop).toMatchObject({ lastSuccessMs: 3000, lastError: "the bucket says 503" });
    expect(node.engine.stats.uploads).toMatchObject({ uploadCount: 0, failureCount: 1, objectCount: 0 });
    await clock.advance(60_000);
    await settled(upload);
    const { uploads, backlogBytes, backlogCostBytes } = node.engine.stats;
    expect(uploads).toMatchObject({ uploadCount: 1, failureCount: 2, objectCount: store.objects, objectBytes: store.objectBytes });
    expect(uploads.durations.count).toBe(1);
    expect([backlogBytes, backlogCostBytes, loop?.failures]).toEqual([0, 0, 2]);
    expect(loop?.lastSuccessMs).toBeGreaterThan(60_000);
  });

  test("reads hit the log cache until eviction, then miss it and fetch each block once", async () => {
    const clock = new ManualClock();
    const node = await settled(new TestNode({ clock, settings: { logCacheBytes: 0 } }).start(1));
    const { cache } = node.engine;
    await settled(node.create("/a"));
    await settled(node.append("/a", "0"));
    await settled(node.bodies("/a"));
    expect([cache.hitCount, cache.missCount, cache.evictionCount, cache.entryCount]).toEqual([1, 0, 0, 1]);
    await settled(node.engine.uploadNow());
    expect([cache.evictionCount, cache.entryCount, cache.sizeBytes]).toEqual([1, 0, 0]);
    const read = (bytesMax: number) => settled(node.streams.read({ name: "/a", from: "start", recordsMax: 0, bytesMax }));
    await read(MIB);
    const { hitCount, missCount } = node.blockCache;
    expect(missCount).toBeGreaterThan(0);
    // Use a different page size, so that the page cache does not serve the read.
    await read(MIB - 1);
    expect([cache.hitCount, cache.missCount]).toEqual([1, 2]);
    expect(node.blockCache.missCount).toBe(missCount);
    expect(node.blockCache.hitCount).toBeGreaterThan(hitCount);
  });
});
