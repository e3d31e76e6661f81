/** The stored names and values of a group's mark, which later versions must read. */
import { expect, test } from "bun:test";
import type { StreamEntry } from "../../../src/metadata/state/entries.ts";
import { fitStreams, type GroupMark, markOf, optionsOfMark } from "../../../src/services/groups/core/mark-format.ts";

const MARK: GroupMark = {
  protocol: "classic",
  protocolType: "connect",
  hasMembers: true,
  usedMs: 120_000,
  offsetStreamId: 7,
  streams: { names: ["/a", "/b"], othersPrefix: "/c/" },
};
const STORED = {
  groupProtocol: "classic",
  groupProtocolType: "connect",
  groupHasMembers: true,
  groupUsedMs: 120_000,
  groupOffsetStreamId: 7,
  groupStreams: '["/a","/b"]',
  groupOtherStreamsPrefix: "/c/",
};

test("a mark is written and read under its permanent names", () => {
  expect(optionsOfMark(MARK)).toEqual(STORED);
  expect(markOf({ settings: { options: STORED } } as unknown as StreamEntry)).toEqual(MARK);
});

test("the options for members and an offset are removed when the group has none", () => {
  const options = optionsOfMark({ ...MARK, hasMembers: false, offsetStreamId: null });
  expect(options).toEqual({ ...STORED, groupHasMembers: null, groupOffsetStreamId: null });
});

test("a mark of an older node has no streams", () => {
  const { groupStreams: _names, groupOtherStreamsPrefix: _prefix, ...options } = STORED;
  expect(markOf({ settings: { options } } as unknown as StreamEntry)).toEqual({ ...MARK, streams: null });
});

test("the names that do not fit are reduced to their common prefix, in whole characters", () => {
  const long = `/${"a".repeat(2045)}`;
  expect(fitStreams([long, "/b"])).toEqual({ names: [long, "/b"], othersPrefix: null });
  expect(fitStreams([long, "/b/😀", "/b/😁"])).toEqual({ names: [long], othersPrefix: "/b/" });
});
