import { expect, test } from "bun:test";
import { FormerNames } from "../../../src/services/groups/membership/former-names.ts";

test("a name that the members have left is stored once", () => {
  const former = new FormerNames();
  former.follow(new Set(["/a", "/b"]), 1);
  former.follow(new Set(["/b"]), 2);
  expect(former.addChangesTo({})).toEqual({ formerNames: [["/a", 2]] });
  expect(former.addChangesTo({})).toEqual({});
  expect(former.snapshot()).toEqual({ formerNames: [["/a", 2]] });
});

test.each([
  [10_000, 8],
  [2048, 512],
])("a group remembers the last %d names of %d bytes", (count, length) => {
  const former = new FormerNames();
  const names = Array.from({ length: count + 1 }, (_, at) => `/${at}`.padEnd(length, "x"));
  former.follow(new Set(names), 1);
  former.follow(new Set(), 2);
  expect([...former.lastSubscribedAt(3).keys()]).toEqual(names.slice(1));
});
