import { expect, test } from "bun:test";
import { decodeCursor, encodeCursor } from "../../../src/services/search/search-cursor.ts";

test("a cursor keeps the order of its numbers, because another release may continue it", () => {
  const cursor = "1-2-3-4-5-6-7-8-11-12-13-14-15-16-17-18-19-0";
  const position = { total: 1, partitionCount: 2, searched: 3, skipped: 4, rank: 5, streamId: 6, offset: 7, end: 8 };
  const omissions = {
    undecodable: 11,
    too_large: 12,
    not_json: 13,
    framed: 14,
    framed_key: 15,
    payload: 16,
    open_transaction: 17,
    unreadable_field: 18,
    unreadable_value: 19,
  };
  expect(decodeCursor(cursor)).toEqual({ ...position, omissions });
  expect(encodeCursor({ ...position, omissions })).toBe(cursor);
});
