import { expect, test } from "bun:test";
import { ObjectRangeCache } from "../../../src/engine/read/object-range-cache.ts";

const INFINITE = Number.POSITIVE_INFINITY;

test("touching gaps are merged, a separate gap replaces the old one, and the known end is kept", () => {
  const gaps = new ObjectRangeCache(10, () => true);
  expect(gaps.find(1, 1)).toBeNull();
  gaps.noteGap(1, 1, 5, 10);
  gaps.noteGap(1, 1, 10, 12);
  gaps.noteGap(1, 1, 0, 5);
  expect(gaps.find(1, 1)).toEqual({ from: 0, to: 12, end: INFINITE, isHolder: false });
  gaps.noteHolder(1, 1);
  gaps.noteGap(1, 1, 40, INFINITE);
  gaps.noteGap(1, 1, 50, INFINITE);
  expect(gaps.find(1, 1)).toEqual({ from: 0, to: 12, end: 40, isHolder: true });
  gaps.noteGap(1, 1, 20, 30);
  gaps.noteGap(1, 1, 0, INFINITE);
  expect(gaps.find(1, 1)).toEqual({ from: 20, to: 30, end: 0, isHolder: true });
  gaps.noteCandidate(1, 1);
  gaps.noteCandidate(1, 2);
  expect(gaps.find(1, 1)?.end).toBe(0);
  expect(gaps.find(1, 2)).toEqual({ from: 0, to: 0, end: INFINITE, isHolder: false });
  expect(gaps.find(2, 1)).toBeNull();
});

test("the least recently updated entry is evicted first", () => {
  const gaps = new ObjectRangeCache(2, () => true);
  gaps.noteGap(1, 1, 0, 1);
  gaps.noteGap(2, 1, 0, 1);
  gaps.noteHolder(1, 1);
  gaps.noteGap(3, 1, 0, 1);
  expect(gaps.count).toBe(2);
  expect([gaps.find(1, 1)?.to, gaps.find(2, 1), gaps.find(3, 1)?.to]).toEqual([1, null, 1]);
});
