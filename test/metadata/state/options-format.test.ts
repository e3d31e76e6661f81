import { expect, test } from "bun:test";
import { decodeRow, encodeRowValue, type StateRow } from "../../../src/metadata/state/state-format.ts";

const settings = { contentType: "t", ttlSeconds: null, expiresAtMs: null, options: { c: true } };
const stream: StateRow = {
  kind: "stream",
  entry: {
    ...{ streamId: 7, name: "/", settings, createdAtMs: 6, streamEpoch: 1, owner: null, deadlineMs: null, startOffset: 2 },
    ...{ isClosed: false, fork: null, forkCount: 0, isDeleted: false, transfer: null },
    base: { streamId: 9, endOffset: 5, cleanedAtMs: 8, tombstones: { offset: 4, atMs: 7 } },
  },
};
const topic: StateRow = {
  kind: "topic",
  entry: {
    ...{ topicId: 7, name: "/", settings, scaling: null, createdAtMs: 6, version: 1, active: [7], nextSegmentId: 1, removedRecords: 0 },
    status: "open",
    decisions: [],
  },
};
const STREAM_HEX = "05012f01740000060100000200000000000000" + "00" + "0201016302" + "03090508010407" + "00";

test.each([
  ["s7", stream, STREAM_HEX],
  ["t7", topic, "02012f0174000000000601010701000100" + "0101016302" + "00"],
])("row %s with options matches its golden bytes", (key, row, hex) => {
  expect(encodeRowValue(row).toHex()).toBe(hex);
  expect(decodeRow(key, Uint8Array.fromHex(hex))).toEqual(row);
});

test("a field with an unknown tag is from a newer version", () => {
  expect(() => decodeRow("s7", Uint8Array.fromHex(`${STREAM_HEX.slice(0, -2)}ff00`))).toThrow("unknown field 255; upgrade PicoMQ");
});

test("a thinned stream is written and read as the golden row of version 6", () => {
  const base = { streamId: 9, endOffset: 5, cleanedAtMs: 8, tombstones: null };
  const row: StateRow = { kind: "stream", entry: { ...stream.entry, base, thinned: { fromOffset: 1, recordCount: 2 } } };
  const hex = "06012f01740000060100000200000000000000" + "00" + "0201016302" + "0309050800" + "040102" + "00";
  expect(Buffer.from(encodeRowValue(row)).toString("hex")).toBe(hex);
  expect(decodeRow("s7", Buffer.from(hex, "hex"))).toEqual(row);
});
