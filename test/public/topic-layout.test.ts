/** What the topic's page derives from a layout. */
import { expect, test } from "bun:test";
import { join } from "node:path";

const { colorsOf, foldDecisions, keyScaleOf, timelineOf } = await import(join(import.meta.dir, "../../public/app/topic/layout.js"));

interface Box {
  readonly segment: { readonly id: number };
  readonly from: number;
  readonly to: number;
}

/** Segment 0 splits, both children split at nearly the same time, and two grandchildren merge immediately. */
const HISTORY = [
  { id: 0, parents: [], children: [1, 2], createdAtMs: 0 },
  { id: 1, parents: [0], children: [3, 4], createdAtMs: 60_000 },
  { id: 2, parents: [0], children: [5, 6], createdAtMs: 60_000 },
  { id: 3, parents: [1], children: [], createdAtMs: 70_000 },
  { id: 4, parents: [1], children: [7], createdAtMs: 70_000 },
  { id: 5, parents: [2], children: [7], createdAtMs: 70_020 },
  { id: 6, parents: [2], children: [], createdAtMs: 70_020 },
  { id: 7, parents: [4, 5], children: [], createdAtMs: 70_040 },
];

const spansOf = (boxes: readonly Box[]) => boxes.map(({ segment, from, to }) => `${segment.id}:${from}-${to}`).join(" ");

test("simultaneous changes share a step, but a child always begins after its parents", () => {
  const { times, boxes, omittedCount } = timelineOf({ segments: HISTORY }, 10);
  expect([times, omittedCount]).toEqual([[0, 60_000, 70_000, 70_040], 0]);
  expect(spansOf(boxes)).toBe("0:0-1 1:1-2 2:1-2 3:2-4 4:2-3 5:2-3 6:2-4 7:3-4");
});

test("a long history keeps its latest steps and every active segment", () => {
  const { times, boxes, omittedCount } = timelineOf({ segments: HISTORY }, 1);
  expect([times, omittedCount]).toEqual([[70_040], 3]);
  expect(spansOf(boxes)).toBe("3:0-1 6:0-1 7:0-1");
});

test("the timeline begins with the oldest segment that has not been removed", () => {
  expect(spansOf(timelineOf({ segments: HISTORY.slice(2) }, 10).boxes)).toBe("2:0-1 3:1-3 4:1-2 5:1-2 6:1-3 7:2-3");
});

test("a segment with a single hash is still visible", () => {
  const middle = 2 ** 31;
  const active = [
    { lo: 0, hi: middle },
    { lo: middle, hi: middle + 1 },
    { lo: middle + 1, hi: 2 ** 32 },
  ];
  const yOf = keyScaleOf(active, 0.1);
  expect([0, middle, middle + 1, 2 ** 32].map((hash) => yOf(hash).toFixed(2))).toEqual(["0.00", "0.45", "0.55", "1.00"]);
});

test("nodes get different colours while there are enough", () => {
  const colorsFor = (owners: readonly (number | null)[]) => [...colorsOf({ segments: owners.map((owner) => ({ owner })) })];
  expect(colorsFor([9, null, 1, 3, 1])).toEqual([
    [1, 0],
    [3, 2],
    [9, 1],
  ]);
  expect(colorsFor(Array.from({ length: 20 }, (_, nodeId) => nodeId))).toHaveLength(20);
});

test("repeated skips of one segment for one reason are folded into the newest", () => {
  const skip = (id: number, reason: string) => ({ action: "split", outcome: "skipped", segments: [id], reason });
  const decisions = [skip(1, "hot key: 71%"), skip(1, "hot key: 60%"), skip(1, "at the maximum"), skip(2, "at the maximum")];
  expect(foldDecisions(decisions)).toMatchObject([{ reason: "hot key: 71%", count: 2 }, { count: 1 }, { count: 1 }]);
});
