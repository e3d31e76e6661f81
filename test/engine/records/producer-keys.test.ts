import { expect, test } from "bun:test";
import { PRODUCER_KEYS_MAX } from "../../../src/domain/limits.ts";
import { joinKeyHashes } from "../../../src/engine/records/producer-keys.ts";
import { decodeTailState, emptyTailState, encodeTailState } from "../../../src/engine/records/tail-state-format.ts";
import { decodeWalEntry, encodeWalEntry } from "../../../src/engine/wal/entry.ts";
import { ByteReader, ByteWriter } from "../../../src/lib/bytes.ts";

test("hashes are kept once each, until they are too many or any are unknown", () => {
  const most = Array.from({ length: PRODUCER_KEYS_MAX }, (_, at) => at);
  expect(joinKeyHashes([1], [2, 1, 2])).toEqual([1, 2]);
  expect(joinKeyHashes(most, [0])).toBe(most);
  expect([joinKeyHashes(most, [99]), joinKeyHashes(undefined, [1]), joinKeyHashes([1], undefined)]).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
});

test("a tail state with hashes has the layout of version 6", () => {
  const producers = new Map([["p", { producerEpoch: 1n, lastSeq: 2n, lastUsedMs: 3, keyHashes: [0xfffffffe, 5] }]]);
  const state = { ...emptyTailState(), producers };
  const out = new ByteWriter();
  encodeTailState(out, state);
  expect(out.copy().toHex()).toMatchInlineSnapshot(`"0600000000010170080000000000000001020302fffffffe0000000500000000000000"`);
  expect(decodeTailState(new ByteReader(out.copy()))).toEqual(state);
});

test("a WAL entry keeps what the owner has added to the stamp", () => {
  const stamp = { producerId: "p", producerEpoch: 1n, seq: 2n };
  const head = { streamId: 1, changeNumber: 1, nextOffset: 0, timestampMs: 3, base: null, streamSeq: null, closes: false };
  const stored = [
    { producer: { ...stamp, keyHashes: [0xfffffffe] } },
    { producer: { ...stamp, addsSlots: true, partitionCount: 8 } },
    { producer: { ...stamp, addsSlots: true }, senderRecordCount: 4 },
  ].map((fields) => {
    const out = new ByteWriter();
    encodeWalEntry(out, { ...head, ...fields }, null);
    expect(decodeWalEntry(out.copy(), 0, "test")).toMatchObject(fields);
    return out.copy().toHex();
  });
  expect(stored).toMatchInlineSnapshot(`
    [
      "000000232201010003017000000000000000010000000000000002ff7f0201fffffffe",
      "0000001f2201010003017000000000000000010000000000000002ff7f0508",
      "000000212201010003017000000000000000010000000000000002ff7f05000400",
    ]
  `);
});
