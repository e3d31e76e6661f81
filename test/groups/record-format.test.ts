import { expect, test } from "bun:test";
import { GROUP_RECORD_VERSION } from "../../src/groups/record-format.ts";
import { decodeStateRecord, encodeStateRecord } from "../../src/streams/state-log.ts";

test("a record has a permanent form", () => {
  const text = '{"version":1,"offsets":[[7,5,null]]}';
  expect(Buffer.from(encodeStateRecord(GROUP_RECORD_VERSION, { offsets: [[7, 5, null]] })).toString()).toBe(text);
  expect(decodeStateRecord(GROUP_RECORD_VERSION, Buffer.from(text), "test")).toEqual({ offsets: [[7, 5, null]] });
});

test.each([
  ['{"version":2}', "incompatible"],
  ['{"vers', "corrupt"],
])("%s is %s", (text, code) => {
  expect(() => decodeStateRecord(GROUP_RECORD_VERSION, Buffer.from(text), "test")).toThrow(expect.objectContaining({ code }));
});
