import { expect, test } from "bun:test";
import { READ_AHEAD_WINDOW_BYTES } from "../../../src/engine/read/limits.ts";
import { ReadAheadTracker, SequentialRead } from "../../../src/engine/read/read-ahead-tracker.ts";

function readOf(readBytes: number, prefetchedUntil = 0): SequentialRead {
  return Object.assign(new SequentialRead(), { readBytes, prefetchedUntil });
}

test("a reader is recognized only at the offset where its last page ended", () => {
  const reads = new ReadAheadTracker(10);
  const read = readOf(100);
  reads.note(1, 7, read);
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
  const reads = new ReadAheadTracker(3);
  const [little, much] = [readOf(1), readOf(2)];
  for (const [first, second] of [
    [little, much],
    [much, little],
  ] as const) {
    reads.note(1, 7, first);
    reads.note(1, 7, second);
    expect(reads.take(1, 7)).toBe(much);
  }
  const all = [1, 2, 3, 4].map(readOf);
  for (const [at, read] of all.entries()) reads.note(at, 0, read);
  expect(reads.count).toBe(3);
  expect(all.map((read, at) => reads.take(at, 0) === read)).toEqual([false, true, true, true]);
});

test("the prefetch window grows with the bytes read, up to a limit, and is refilled once half is used", () => {
  expect(readOf(100).windowBytes).toBe(100);
  expect(readOf(2 * READ_AHEAD_WINDOW_BYTES).windowBytes).toBe(READ_AHEAD_WINDOW_BYTES);
  expect([0, 150, 151].map((prefetchedUntil) => readOf(100, prefetchedUntil).needsPrefetch)).toEqual([true, true, false]);
  expect(Object.assign(readOf(100), { isPlanning: true }).needsPrefetch).toBe(false);
});
