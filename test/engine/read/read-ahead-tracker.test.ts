import { expect, test } from "bun:test";
import { READ_AHEAD_STEP_BYTES } from "../../../src/engine/read/limits.ts";
import { ReadAheadTracker, SequentialRead } from "../../../src/engine/read/read-ahead-tracker.ts";

const BUDGET_BYTES = 10_000;

test("a reader is recognized only at the offset where its last page ended", () => {
  const reads = new ReadAheadTracker(
    10,
    () => BUDGET_BYTES,
    () => true,
  );
  const read = new SequentialRead();
  reads.note(1, 7, read, 100);
  for (const [streamId, offset] of [
    [1, 6],
    [1, 0],
    [17, 7],
  ] as const) {
    expect(reads.take(streamId, offset)).toBeNull();
  }
  expect(reads.take(1, 7)).toBe(read);
  expect(reads.take(1, 7)).toBeNull();
  expect(reads.count).toBe(0);
});

test("keeps the reader that has read the most at each offset, and evicts the oldest when full", () => {
  const reads = new ReadAheadTracker(
    3,
    () => BUDGET_BYTES,
    () => true,
  );
  for (const sizes of [
    [1, 2],
    [2, 1],
  ]) {
    for (const bytes of sizes) reads.note(1, 7, new SequentialRead(), bytes);
    expect(reads.take(1, 7)?.readBytes).toBe(2);
  }
  const all = Array.from({ length: 4 }, () => new SequentialRead());
  for (const [at, read] of all.entries()) reads.note(at, 0, read, 1);
  expect(reads.count).toBe(3);
  expect(all.map((read, at) => reads.take(at, 0) === read)).toEqual([false, true, true, true]);
});

test("a window grows with the bytes read, up to the reader's share of the traffic", () => {
  const reads = new ReadAheadTracker(
    10,
    () => BUDGET_BYTES,
    () => true,
  );
  const [fast, slow] = [new SequentialRead(), new SequentialRead()];
  for (let page = 0; page < 2; page++) reads.note(1, 0, fast, 100);
  expect(fast.windowBytes).toBe(1600);
  for (let page = 0; page < 1000; page++) reads.note(1, 0, fast, 100);
  expect(fast.windowBytes).toBe(BUDGET_BYTES);
  for (let page = 0; page < 1000; page++) reads.note(1, 0, page % 4 === 0 ? slow : fast, 100);
  expect(fast.windowBytes / BUDGET_BYTES).toBeWithin(0.7, 0.8);
  expect(slow.windowBytes / BUDGET_BYTES).toBeWithin(0.2, 0.3);
  expect(slow.otherBytes).toBe(300);
});

test("a window is refilled once half of it is used, or one step of a large one", () => {
  const needsPrefetch = (fields: Partial<SequentialRead>) => Object.assign(new SequentialRead(), fields).needsPrefetch;
  expect([0, 50, 51].map((prefetchedUntil) => needsPrefetch({ windowBytes: 100, prefetchedUntil }))).toEqual([true, true, false]);
  expect(needsPrefetch({ windowBytes: 100, isPlanning: true })).toBe(false);
  expect(needsPrefetch({ windowBytes: 5 * READ_AHEAD_STEP_BYTES, prefetchedUntil: 4 * READ_AHEAD_STEP_BYTES })).toBe(true);
});
