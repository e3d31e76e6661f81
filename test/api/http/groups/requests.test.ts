import { expect, test } from "bun:test";
import { parsePathSegment } from "../../../../src/api/http/groups/requests.ts";

test.each([".", "..", "%2e", "%2E%2e"])("a group cannot be named %s, which clients remove from a URL", (raw) => {
  expect(() => parsePathSegment("group name", raw)).toThrow("choose another name");
});

test("a group's name can contain dots and slashes", () => {
  expect(["...", "..%2Fa"].map((raw) => parsePathSegment("group name", raw))).toEqual(["...", "../a"]);
});
