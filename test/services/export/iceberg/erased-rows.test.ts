import { expect, test } from "bun:test";
import { digestOf } from "../../../../src/domain/erased-keys.ts";
import { erasedRowsOf } from "../../../../src/services/export/iceberg/erased-rows.ts";

const STARTED_AT_MS = 5000;
const SALT = "00".repeat(16);
const key = Buffer.from("ann");
/** Segment 0 has been split into 1 and 2, and then removed. */
const TARGET = {
  salt: SALT,
  digests: [digestOf(SALT, key)],
  storedAtMs: STARTED_AT_MS,
  copiesOf: null,
  ends: [1, 2].map((segmentId) => ({ streamId: segmentId, segmentId, endOffset: 10 })),
};

test.each([
  ["below its segment's end", 1, 9, true],
  ["at its segment's end", 1, 10, false],
  ["of a segment that was removed before the request", 0, 99, true],
  ["of a segment that was added after the request", 3, 0, false],
])("whether a row %s is erased", (_, segment, offset, isErased) => {
  expect(erasedRowsOf([TARGET], []).matchesRow({ key, segment, offset, timestampMs: 1 })).toBe(isErased);
});

test.each([
  [3000, [2999]],
  [7000, [2999, 4999]],
])("after a loss at %d, a row beyond the end is erased if it is older than both the loss and the request", (atMs, erasedTimesMs) => {
  const filter = erasedRowsOf([TARGET], [{ atMs }]);
  expect([2999, 4999, 6999].filter((timestampMs) => filter.matchesRow({ key, segment: 1, offset: 10, timestampMs }))).toEqual(
    erasedTimesMs,
  );
});
