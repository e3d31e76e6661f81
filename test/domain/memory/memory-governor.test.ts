import { expect, test } from "bun:test";
import { HEAP_BYTES_MIN, LIVE_BYTES_MAX, MemoryGovernor, systemHeap } from "../../../src/domain/memory/memory-governor.ts";
import { MIB } from "../../../src/lib/units.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function started(liveBytes: number) {
  const clock = new ManualClock();
  const node = { liveBytes, garbageBytes: 0, cachedBytes: 0, collections: 0, pauseMs: 0, pausedMs: 0 };
  const collect = () => {
    node.garbageBytes = 0;
    node.collections += 1;
    node.pausedMs += node.pauseMs;
  };
  const pausing = {
    nowMs: () => clock.nowMs(),
    monotonicMs: () => clock.monotonicMs() + node.pausedMs,
    schedule: clock.schedule.bind(clock),
    soon: clock.soon.bind(clock),
  };
  const governor = new MemoryGovernor(pausing, { usedBytes: () => node.liveBytes + node.garbageBytes, collect }, () => node.cachedBytes);
  governor.start();
  /** Returns the number of collections in that time. */
  const run = async (seconds: number) => {
    const before = node.collections;
    await clock.advance(seconds * 1000);
    return node.collections - before;
  };
  return { node, governor, run };
}

test("leaves a small heap to the runtime", async () => {
  const { node, run } = started(50 * MIB);
  node.garbageBytes = HEAP_BYTES_MIN - 51 * MIB;
  expect(await run(10)).toBe(0);
});

test("collects a large heap once it has grown by a quarter, until it is stopped", async () => {
  const { node, governor, run } = started(600 * MIB);
  expect(await run(10)).toBe(1);
  node.garbageBytes = 149 * MIB;
  expect(await run(10)).toBe(0);
  node.garbageBytes = 150 * MIB;
  expect(await run(10)).toBe(1);
  governor.stop();
  node.garbageBytes = 200 * MIB;
  expect(await run(10)).toBe(0);
});

test("collects once after the caches have halved", async () => {
  const { node, run } = started(200 * MIB);
  node.cachedBytes = 150 * MIB;
  expect(await run(10)).toBe(0);
  node.cachedBytes = 80 * MIB;
  expect(await run(10)).toBe(0);
  node.cachedBytes = 10 * MIB;
  expect(await run(10)).toBe(1);
  node.cachedBytes = 0;
  expect(await run(10)).toBe(1);
});

test("waits longer after a long collection", async () => {
  const { node, run } = started(600 * MIB);
  node.pauseMs = 500;
  expect(await run(1)).toBe(1);
  node.garbageBytes = 200 * MIB;
  expect(await run(10)).toBe(0);
  expect(await run(10)).toBe(1);
});

test("leaves a huge heap to the runtime once it knows the live size", async () => {
  const { node, run } = started(LIVE_BYTES_MAX + MIB);
  await run(1);
  node.garbageBytes = LIVE_BYTES_MAX;
  expect(await run(10)).toBe(0);
});

test("the system heap counts the buffers that survive a collection", () => {
  const buffer = new Uint8Array(64 * MIB);
  systemHeap.collect(true);
  expect(systemHeap.usedBytes()).toBeGreaterThan(buffer.length);
});

test.each([
  [1, [48, 96, 144, 192]],
  [30, [48, 168]],
  [1001, [48]],
])("traffic starts collections that take %d ms after %j MiB", (pauseMs, expected) => {
  const { node, governor } = started(50 * MIB);
  node.pauseMs = pauseMs;
  const collectedAt = [];
  for (let mebibytes = 1; mebibytes <= 200; mebibytes++) {
    governor.noteTraffic(MIB);
    if (node.collections > collectedAt.length) collectedAt.push(mebibytes);
  }
  expect(collectedAt).toEqual(expected);
});

test.each([
  [1, 50, [48, 96, 144, 192, 240, 288]],
  [100, 50, [48, 176]],
  [100, 400, [48, 248]],
  [1001, 50, [48]],
])("known garbage starts collections that take %d ms, with %d MiB live, after %j MiB", (pauseMs, liveMebibytes, expected) => {
  const { node, governor } = started(liveMebibytes * MIB);
  node.pauseMs = pauseMs;
  const collectedAt = [];
  for (let mebibytes = 1; mebibytes <= 300; mebibytes++) {
    governor.noteGarbage(MIB);
    if (node.collections > collectedAt.length) collectedAt.push(mebibytes);
  }
  expect(collectedAt).toEqual(expected);
});

test("a collection counts for every reason, whatever started it", async () => {
  const { node, governor, run } = started(600 * MIB);
  governor.noteTraffic(48 * MIB);
  expect(await run(10)).toBe(0);
  governor.noteTraffic(47 * MIB);
  node.garbageBytes = 200 * MIB;
  expect(await run(10)).toBe(1);
  governor.noteTraffic(47 * MIB);
  expect(node.collections).toBe(2);
});
