import { expect, test } from "bun:test";
import { CLEANING_LIMITS } from "../../../src/engine/cleaning/base-writer.ts";
import { countKept, encodeKept, keptFinder, mergeRuns, type Run, runsOf } from "../../../src/engine/cleaning/offset-runs.ts";

function* every(step: number, end: number): Generator<Run> {
  for (let from = 0; from < end; from += step) yield { from, to: from + 1 };
}

test("runs are joined, cut at the end, and encoded as their golden bytes", () => {
  const runs = [
    { from: 1, to: 5 },
    { from: 2, to: 3 },
    { from: 5, to: 6 },
    { from: 306, to: 400 },
  ];
  expect(Buffer.from(encodeKept(runs, 310, 100).runs, "base64").toString("hex")).toBe("0105" + "ac0204");
});

test.each([0, 10, 1000])("a union that is limited to %i bytes keeps every offset of both sets", (bytesMax) => {
  const union = encodeKept(mergeRuns(runsOf(encodeKept(every(3, 90), 90, 1000)), every(7, 100)), 100, bytesMax);
  const findKept = keptFinder(union);
  const offsets = Array.from({ length: 110 }, (_, offset) => offset);
  const expected = offsets.filter((offset) => offset % 3 === 0 || offset % 7 === 0 || offset >= Math.min(90, union.end));
  expect(offsets.filter((offset) => findKept(offset) === offset)).toEqual(expected);
  expect(countKept(union, 0, 110)).toBe(expected.length);
  expect(Buffer.from(union.runs, "base64").length).toBeLessThanOrEqual(bytesMax);
});

test("a million scattered offsets fit into one request", () => {
  const end = 1_000_000_000;
  const kept = encodeKept(every(1000, end), end, CLEANING_LIMITS.thinningRequestBytesMax);
  expect([kept.end, countKept(kept, 0, end)]).toEqual([end, 1_000_000]);
});
