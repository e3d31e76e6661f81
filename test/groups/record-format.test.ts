import { expect, test } from "bun:test";
import { decodeGroupRecord, encodeGroupRecord } from "../../src/groups/record-format.ts";

test("a record has a permanent form", () => {
  const text = '{"version":1,"offsets":[[7,5,null]]}';
  expect(Buffer.from(encodeGroupRecord({ offsets: [[7, 5, null]] })).toString()).toBe(text);
  expect(decodeGroupRecord(Buffer.from(text), "test")).toEqual({ offsets: [[7, 5, null]] });
});

test.each([
  ['{"version":2}', "incompatible"],
  ['{"vers', "corrupt"],
])("%s is %s", (text, code) => {
  expect(() => decodeGroupRecord(Buffer.from(text), "test")).toThrow(expect.objectContaining({ code }));
});
