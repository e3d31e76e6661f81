import { heapStats } from "bun:jsc";
import { describe, expect, test } from "bun:test";
import { cacheCostBytes, LogCache, UNUSED_PERIODS_MAX } from "../../../src/engine/log-cache/log-cache.ts";
import type { StreamLog } from "../../../src/engine/log-cache/stream-log.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import type { WalSegment } from "../../../src/engine/wal/segment.ts";
import { SEGMENT_HEADER_BYTES } from "../../../src/engine/wal/segment-format.ts";
import { CachedWal } from "./cached-wal.ts";

const WAL = { nodeId: 1, nodeEpoch: 1 };

function setUp(sizeBytesMax = 0) {
  const cache = new LogCache(sizeBytesMax);
  const wal = new CachedWal(cache, WAL);
  /** Adds a segment with one entry of one record for each stream. */
  const addSegment = (...streamIds: number[]) => wal.segment(...streamIds.map((streamId) => ({ streamId, count: 1 })));
  return { cache, wal, addSegment };
}

/** The base offsets of the stream's cached batches, starting with the first that ends after `offset`. */
function batchesFrom(cache: LogCache, streamId: number, offset: number): number[] {
  const log = cache.openLog(streamId, emptyTailState());
  const first = cache.findBatch(log, offset);
  return Array.from({ length: log.batchCount - first }, (_, at) => cache.batch(log, first + at).baseOffset);
}

describe("the log cache", () => {
  test("evicts only uploaded segments, oldest first, until it fits its size", () => {
    const probe = setUp();
    probe.addSegment(1);
    const { cache, addSegment } = setUp(2 * probe.addSegment(1).costBytes);
    const segments = [1, 2, 3, 4].map(() => addSegment(1));
    cache.evict();
    expect(cache.firstOffset(1)).toBe(0);
    for (const cached of segments.slice(0, 3)) cached.isUploaded = true;
    cache.evict();
    expect(cache.firstOffset(1)).toBe(2);
    expect(cache.sizeBytes).toBe(cache.sizeBytesMax);
  });

  test("uploaded segments expire some periods after the upload or the last read of them or of an older one", () => {
    const { cache, wal, addSegment } = setUp(1_000_000);
    const endPeriods = (count: number, during = () => {}) => {
      for (let period = 0; period < count; period++) {
        during();
        cache.expireUnused();
        cache.evict();
      }
      return [1, 2, 3, 4].filter((streamId) => cache.log(streamId) !== undefined);
    };
    for (const streamId of [1, 2, 3]) addSegment(streamId);
    expect(endPeriods(10)).toEqual([1, 2, 3]);
    wal.cut().markUploaded();
    addSegment(4);
    const read = () => void cache.firstOffset(2);
    expect(endPeriods(UNUSED_PERIODS_MAX, read)).toEqual([1, 2, 3, 4]);
    expect(endPeriods(10, read)).toEqual([2, 3, 4]);
    expect(endPeriods(UNUSED_PERIODS_MAX - 1)).toEqual([2, 3, 4]);
    expect(endPeriods(1)).toEqual([4]);
  });

  test("new segments displace uploaded ones without waiting for the next upload", () => {
    const { cache, wal, addSegment } = setUp(10_000);
    while (cache.sizeBytes < 9000) addSegment(1);
    wal.cut().markUploaded();
    while (cache.firstOffset(1) === 0) addSegment(1);
    expect(cache.sizeBytes).toBeLessThan(11_000);
  });

  test("a segment that is not uploaded blocks the eviction of later ones", () => {
    const { cache, addSegment } = setUp();
    addSegment(1);
    addSegment(1).isUploaded = true;
    cache.evict();
    expect(cache.firstOffset(1)).toBe(0);
  });

  test("a forgotten log is recreated on open, and its old entries are evicted with their segments", () => {
    const { cache, addSegment } = setUp();
    const cached = addSegment(1);
    expect(() => cache.forgetLog(1)).toThrow();
    cached.isUploaded = true;
    cache.forgetLog(1);
    expect(cache.log(1)).toBeUndefined();
    const next = cache.openLog(1, emptyTailState(5));
    expect(next.durableOffset).toBe(5);
    cache.evict();
    expect([cache.log(1) === next, cache.sizeBytes, cache.entryCount]).toEqual([true, 0, 0]);
  });

  test("an empty log is dropped unless a session holds it", () => {
    const { cache, addSegment } = setUp();
    const held = cache.openLog(1, emptyTailState());
    held.isHeld = true;
    addSegment(1, 2).isUploaded = true;
    cache.evict();
    expect(cache.log(1)).toBe(held);
    expect(cache.log(2)).toBeUndefined();
    expect(cache.streamCount).toBe(1);
  });

  test("a log whose only pending entry has no records is kept, with its tail state", () => {
    const { cache, wal, addSegment } = setUp();
    addSegment(1);
    const uploaded = wal.cut();
    wal.segment({ streamId: 1, count: 0, closes: true });
    uploaded.markUploaded();
    cache.evict();
    expect(cache.firstOffset(1)).toBeNull();
    expect(cache.pendingTailState(1)).toMatchObject({ nextOffset: 1, isClosed: true });
    wal.cut().markUploaded();
    expect(cache.pendingTailState(1)).toBeNull();
  });

  test("an interval keeps each stream's tail state as of its end", () => {
    const { wal, addSegment } = setUp();
    const producer = { producerId: "p", producerEpoch: 1n, seq: 0n };
    wal.segment({ streamId: 1, count: 2, producer }, { streamId: 2, count: 1 });
    const tails = [wal.tail(1), wal.tail(2)];
    const { streams } = wal.cut();
    wal.segment({ streamId: 1, count: 1, producer: { ...producer, seq: 1n } });
    addSegment(1, 3);
    expect([...streams.values()].map(({ tail }) => tail.state())).toEqual(tails);
  });

  test("reads start at the batch that contains the offset, even after evictions", () => {
    const { cache, wal } = setUp();
    wal.begin(1, emptyTailState(5));
    const segments = Array.from({ length: 100 }, () => wal.segment({ streamId: 1, count: 2 }, { streamId: 2, count: 1 }));
    for (const cached of segments.slice(0, 70)) cached.isUploaded = true;
    cache.evict();
    expect(cache.firstOffset(1)).toBe(145);
    expect([201, 202, 204, 205].map((offset) => batchesFrom(cache, 1, offset))).toEqual([[201, 203], [201, 203], [203], []]);
    expect([0, 70, 98].map((offset) => batchesFrom(cache, 2, offset)[0])).toEqual([70, 70, 98]);
  });

  test("the cost of a segment can be computed from its bytes", () => {
    const { addSegment } = setUp();
    const { segment, costBytes } = addSegment(1, 2, 1, 1);
    expect(cacheCostBytes(segment.bytes.subarray(SEGMENT_HEADER_BYTES))).toBe(costBytes);
  });

  test("eviction frees a segment's buffer at once, unless a reader has seen it or it was replayed", () => {
    const { cache, wal } = setUp();
    const add = () => wal.segment({ streamId: 1, count: 1, bodyBytes: 20_000 });
    const replayed = add();
    wal.isLive = true;
    const segments = [replayed, add(), add()];
    const batch = cache.batch(cache.openLog(1, emptyTailState()), 1);
    wal.cut().markUploaded();
    cache.evict();
    expect(segments.map(({ segment }) => segment.bytes.length > 0)).toEqual([true, true, false]);
    expect(batch.record(1).body).toHaveLength(20_000);
  });

  test("holds no object per entry", () => {
    const { cache, addSegment } = setUp();
    const countObjects = () => {
      Bun.gc(true);
      return heapStats().objectCount;
    };
    const before = countObjects();
    for (let count = 0; count < 50; count++) addSegment(...Array<number>(1000).fill(1));
    expect(countObjects() - before).toBeLessThan(cache.entryCount / 2);
  });

  test("evicted segments are garbage collected although their streams stay cached", async () => {
    const { cache, wal, addSegment } = setUp();
    const evicted: WeakRef<WalSegment>[] = [];
    const fill = () => {
      for (let streamId = 1; streamId <= 60; streamId++) {
        cache.openLog(streamId, emptyTailState()).isHeld = true;
        evicted.push(new WeakRef(addSegment(streamId).segment));
      }
      const uploaded = wal.cut();
      addSegment(1);
      uploaded.markUploaded();
    };
    fill();
    cache.evict();
    // References seen in this turn keep their targets until it ends.
    await new Promise((resolve) => setImmediate(resolve));
    Bun.gc(true);
    // The collector may take a stray word on the stack for a reference.
    expect(evicted.filter((segment) => segment.deref() !== undefined).length).toBeLessThan(10);
    expect(cache.streamCount).toBe(60);
  });

  test("the log of a stream that another node has owned since is replaced, and evicted with its segments", () => {
    const { cache, wal, addSegment } = setUp(Number.POSITIVE_INFINITY);
    addSegment(1);
    const previous = cache.log(1);
    wal.cut().markUploaded();
    expect(cache.openLog(1, { ...emptyTailState(1), changeNumber: 1 })).toBe(previous as StreamLog);
    wal.begin(1, { ...emptyTailState(5), changeNumber: 5 });
    const log = cache.openLog(1, wal.tail(1));
    expect([log.isEmpty, log.durableOffset, log.durableChangeNumber]).toEqual([true, 5, 5]);
    addSegment(1);
    Object.assign(cache, { sizeBytesMax: 0 });
    cache.evict();
    expect([cache.log(1), cache.entryCount, cache.firstOffset(1)]).toEqual([log, 1, 5]);
  });
});
