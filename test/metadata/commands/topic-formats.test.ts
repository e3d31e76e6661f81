/** Pins the stored bytes of everything that topics add, except their commands. */
import { expect, test } from "bun:test";
import { decodeTailState, emptyTailState, encodeTailState } from "../../../src/engine/records/tail-state-format.ts";
import { decodeWalEntry, encodeWalEntry } from "../../../src/engine/wal/entry.ts";
import { ByteReader, ByteWriter } from "../../../src/lib/bytes.ts";
import { decodeRow, encodeRowValue } from "../../../src/metadata/state/state-format.ts";
import { decodePosition, encodePosition } from "../../../src/services/topics/read/position-format.ts";
import { TopicFixture } from "../topic-fixture.ts";

test.each([
  ["t1", "01022f740a746578742f706c61696e0000000101080102030480d095ffbc31020202030300010180d095ffbc310001000201020474657374"],
  [
    "s1",
    "030f7365676d656e742030206f66202f740a746578742f706c61696e000080d095ffbc3101010000000101000000000000000001000080808080100000000180d095ffbc3105000201020000",
  ],
])("the row %s", (key, hex) => {
  const fixture = new TopicFixture();
  fixture.split(0, 5);
  const row = fixture.state.row(key) ?? expect.unreachable();
  expect(encodeRowValue(row).toHex()).toBe(hex);
  expect(decodeRow(key, Uint8Array.fromHex(hex))).toEqual(row);
});

test("a tail state of version 2", () => {
  const mark = { producerEpoch: 1n, lastSeq: 2n, lastUsedMs: 3 };
  const producers = new Map<string, object & typeof mark>([
    ["a", { ...mark, partitionCount: 4 }],
    ["b", { ...mark, writtenRanges: [{ lo: 5, hi: 6 }] }],
    ["c", { ...mark, writtenRanges: [] }],
  ]);
  const stamp = "0000000000000001000000000000000203";
  const hex = `020000000003 0161${stamp}0400 0162${stamp}00020506 0163${stamp}0001`.replaceAll(" ", "");
  const out = new ByteWriter();
  encodeTailState(out, { ...emptyTailState(), producers });
  expect(out.written().toHex()).toBe(hex);
  expect(decodeTailState(new ByteReader(out.written(), 0, out.length, "test")).producers).toEqual(producers);
});

test("a WAL entry with a partition count", () => {
  const producer = { producerId: "p", producerEpoch: 1n, seq: 2n, partitionCount: 8 };
  const out = new ByteWriter();
  encodeWalEntry(
    out,
    { streamId: 1, changeNumber: 2, nextOffset: 3, timestampMs: 4, base: null, producer, streamSeq: null, closes: false },
    null,
  );
  expect(out.written().toHex()).toBe("0000001c220102030401700000000000000001000000000000000208");
  expect(decodeWalEntry(out.written(), 0, "test").producer).toEqual(producer);
});

test("a reader's position", () => {
  const position = {
    topicId: 1,
    createdAtMs: 1798276958202,
    passedRecords: 9,
    knownCount: 4,
    spans: [{ firstId: 3, count: 1, offset: 1 }],
  };
  expect(encodePosition(position)).toBe("AQH6j6ONqzQJBAEDAeI299E");
  expect(decodePosition("AQH6j6ONqzQJBAEDAeI299E")).toEqual(position);
});
