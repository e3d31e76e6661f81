import { expect, test } from "bun:test";
import { join } from "node:path";

const { readBackward, readForward } = await import(join(import.meta.dir, "../../public/app/record-paging.js"));

const COUNT = 50;
const range = (from: number, to: number) => Array.from({ length: to - from }, (_, at) => from + at);

/** A stream with records at `offsets`. One response has at most `recordsMax` records, and spans at most `spanMax` offsets. */
function streamOf(offsets: readonly number[], tail: number, recordsMax = COUNT, spanMax = tail) {
  const starts: number[] = [];
  const read = async (from: number) => {
    starts.push(from);
    const found = offsets.filter((seq) => seq >= from && seq < from + spanMax).slice(0, recordsMax);
    const next = found.length === recordsMax ? (found.at(-1) ?? 0) + 1 : Math.min(tail, from + spanMax);
    return { records: found.map((seq) => ({ seq })), next, isUpToDate: next === tail };
  };
  return { read, starts };
}

test.each([
  ["no gaps", range(0, 1000), 1000, 1],
  ["a long gap after many records", range(0, 1000), 1e9, 50],
  ["one record in a thousand", range(0, 1000).map((n) => n * 1000), 1e6, 20],
  ["only a few old records", [3, 4], 1e6, 10],
])("the last page has the newest records of a stream with %s", async (_name, offsets, tail, readsMax) => {
  const { read, starts } = streamOf(offsets, tail);
  const { records } = await readBackward(read, { startOffset: 0, end: tail, count: COUNT });
  expect(records.at(-1).seq).toBe(offsets.at(-1));
  expect(records.length).toBeGreaterThanOrEqual(Math.min(offsets.length, COUNT / 2));
  expect(starts.length).toBeLessThanOrEqual(readsMax);
});

test("the search ends if one record fills a page, and if there is none", async () => {
  const bounds = { startOffset: 0, end: 1e6, count: COUNT };
  expect((await readBackward(streamOf([5, 9], 1e6, 1).read, bounds)).records).toEqual([{ seq: 9 }]);
  expect((await readBackward(streamOf([], 1e6).read, bounds)).records).toEqual([]);
});

test("a forward read continues past responses without records", async () => {
  expect(await readForward(streamOf([350], 1000, COUNT, 100).read, 0)).toMatchObject({ from: 0, records: [{ seq: 350 }], next: 400 });
});
