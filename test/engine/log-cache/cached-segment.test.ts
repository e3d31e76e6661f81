import { expect, test } from "bun:test";
import { nextSegmentIndex } from "../../../src/engine/log-cache/cached-segment.ts";

test("the search from any earlier segment finds the one that holds a position", () => {
  const segments = Array.from({ length: 20 }, (_, at) => ({ position: 10 * at }));
  for (let position = 0; position < 200; position++) {
    const expected = Math.floor(position / 10);
    for (let first = 0; first <= expected; first++) expect(nextSegmentIndex(segments, first, position)).toBe(expected);
  }
});
