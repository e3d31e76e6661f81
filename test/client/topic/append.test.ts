import { expect, test } from "bun:test";
import type { TopicAppendPart } from "../../../src/client/core/errors/topic-append-part.ts";
import { acksOf } from "../../../src/client/topic/append.ts";

function part(segment: number, start: number | null, next: number, range: TopicAppendPart["range"] = null): TopicAppendPart {
  return { segment, start, next, timestampMs: start === null ? null : 5, range };
}

function positions(parts: readonly TopicAppendPart[], hashes: readonly number[], partitions: number | null = null): string[] {
  return acksOf(parts, hashes, partitions).map(({ segment, seq }) => `${segment}:${seq}`);
}

test("records are numbered in request order within their partitions, except in a duplicate part", () => {
  expect(positions([part(0, 7, 9), part(1, null, 4), part(2, 0, 1)], [3, 1, 2, 6], 3)).toEqual(["0:7", "1:null", "2:0", "0:8"]);
});

test("after a merge, a part that is partly a duplicate gives no sequence numbers", () => {
  const merged = part(3, 0, 1, { lo: 0, hi: 20 });
  expect(positions([merged], [5, 15])).toEqual(["3:null", "3:null"]);
  expect(positions([part(1, 8, 9, { lo: 0, hi: 10 }), merged], [5, 15])).toEqual(["1:8", "3:null"]);
});

test("parts that leave out a record are malformed", () => {
  expect(() => positions([part(0, 0, 1), part(1, 0, 1)], [0, 1, 2], 3)).toThrow("do not cover");
});
