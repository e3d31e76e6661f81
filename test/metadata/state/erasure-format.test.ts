import { expect, test } from "bun:test";
import { digestOf, keyMatcher } from "../../../src/domain/erased-keys.ts";
import { decodeRow, encodeRowValue } from "../../../src/metadata/state/state-format.ts";

const settings = { contentType: "t", ttlSeconds: null, expiresAtMs: null };
const erasure = {
  id: 9,
  startedAtMs: 10,
  stage: "table",
  keyCount: 1,
  target: { salt: "s", digests: ["d"], ends: [{ streamId: 1, segmentId: 0, endOffset: 11 }] },
  sources: [{ streamId: 2, endOffset: 12 }],
  lastPayloadPeriod: 13,
  searchedBelowIndex: 14,
  replacedIndex: 15,
  objectsBelow: 16,
  confirmedBy: [{ nodeId: 1, nodeEpoch: 17 }],
  recordCount: 18,
  note: "n",
  isFailing: true,
};
const ERASURE_BYTES = "27 090a0301 01 0173 010164 0101000b 01020c 010d 0e0f10 010000000111 12 016e 01 00";

function expectRow(key, row, bytes) {
  const value = encodeRowValue(row);
  expect(value.toHex()).toBe(bytes.replaceAll(" ", ""));
  expect(decodeRow(key, value)).toEqual(row);
}

test("a stream with an erasure and its mark has a row of version 7", () => {
  const entry = {
    streamId: 1,
    name: "a",
    settings,
    createdAtMs: 1,
    streamEpoch: 2,
    owner: null,
    deadlineMs: null,
    startOffset: 3,
    isClosed: false,
    fork: null,
    forkCount: 0,
    isDeleted: false,
    transfer: null,
    erased: { isRunning: true, endOffset: 11, generation: 19 },
    erasure,
  };
  expectRow("s1", { kind: "stream", entry }, `07 0161 01740000 01 02 00 00 03 00 00 00 00 00 000000 05010b0113 ${ERASURE_BYTES}`);
});

test("a topic with an erasure has a row of version 3", () => {
  const layout = { version: 1, active: [1], nextSegmentId: 1, removedRecords: 0 };
  const entry = { topicId: 1, name: "a", settings, scaling: null, createdAtMs: 1, ...layout, status: "open", decisions: [], erasure };
  expectRow("t1", { kind: "topic", entry }, `03 0161 0174000000 00 01 01 0101 01 00 01 00 ${ERASURE_BYTES}`);
});

test("requests raise the row of a stream to version 8, and that of a topic to version 4", () => {
  const target = {
    keys: { salt: "s", digests: ["d"], ends: [] },
    requestedAtMs: 1,
    holderIds: [2],
    copiesOf: { requestedAtMs: 3, sources: [], laterTags: [] },
    ranges: [{ streamId: 4, from: 5, to: 6 }],
    dropped: [{ streamId: 7, endOffset: 8 }],
    dropsDeleted: true,
  };
  const leader = { scopeId: 3, erasureId: 4, requestId: 5 };
  const request = {
    requestId: 1,
    storedAtMs: 2,
    leader,
    isUnreadable: false,
    erasureId: 6,
    keyCount: 7,
    target,
    recordCount: 8,
    payloadPeriod: 9,
  };
  const followings = [{ erasureId: 9, scopeIds: [10], copies: null, hasAbandonedCopies: true }];
  const ids = { shownId: 1, shownSinceMs: 2, firstShownRequestId: 3, lastRequestId: 4 };
  const erasureRequests = { ...ids, list: [request], earlier: [], followings, payloadFailure: "f" };
  const bytes =
    "29 01020304 01 0102 0103040105 00 0106 07 01 017301016400 01 0102 01030000 01040506 010708 01 08 0109 00 0109010a0001 0166 00";

  const layout = { version: 1, active: [1], nextSegmentId: 1, removedRecords: 0 };
  const topic = { topicId: 1, name: "a", settings, scaling: null, createdAtMs: 1, ...layout, status: "open", decisions: [] };
  expectRow("t1", { kind: "topic", entry: { ...topic, erasureRequests } }, `04 0161 0174000000 00 01 01 0101 01 00 01 00 ${bytes}`);
  const head = "0161 01740000 01 02 00 00 03 00 00 00 00 00";
  const { entry } = decodeRow("s1", Uint8Array.fromHex(`01 ${head}`.replaceAll(" ", "")));
  expectRow("s1", { kind: "stream", entry: { ...entry, erasureRequests } }, `08 ${head} 000000 ${bytes}`);
});

test("the digest of a key is permanent, and matches only that key", () => {
  const salt = "000102030405060708090a0b0c0d0e0f";
  const digest = digestOf(salt, Buffer.from("ann"));
  expect(digest).toBe("0c759c3eb9cf41c3bced34d541ee63e6ab990826");
  // The second digest has the quick hash of bob, as after a collision.
  const matches = keyMatcher({ salt, digests: [digest, digestOf(salt, Buffer.from("bob")).slice(0, 8) + "0".repeat(32)] });
  expect(["ann", "ann", "bob", "an", ""].map((key) => matches(Buffer.from(key)))).toEqual([true, true, false, false, false]);
});
