/** The stored names and values of a group's mark, which later versions must read. */
import { expect, test } from "bun:test";
import type { StreamEntry } from "../../../src/metadata/state/entries.ts";
import { type GroupMark, markOf, optionsOfMark } from "../../../src/services/groups/mark-format.ts";

const MARK: GroupMark = { protocol: "classic", protocolType: "connect", hasMembers: true, usedMs: 120_000, offsetStreamId: 7 };
const STORED = {
  groupProtocol: "classic",
  groupProtocolType: "connect",
  groupHasMembers: true,
  groupUsedMs: 120_000,
  groupOffsetStreamId: 7,
};

test("a mark is written and read under its permanent names", () => {
  expect(optionsOfMark(MARK)).toEqual(STORED);
  expect(markOf({ settings: { options: STORED } } as unknown as StreamEntry)).toEqual(MARK);
});

test("the options for members and an offset are removed when the group has none", () => {
  const options = optionsOfMark({ ...MARK, hasMembers: false, offsetStreamId: null });
  expect(options).toEqual({ ...STORED, groupHasMembers: null, groupOffsetStreamId: null });
});
