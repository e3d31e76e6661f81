import { expect, test } from "bun:test";
import { appendEntrySteps } from "../../../../src/api/http/codec/append-entries.ts";
import { BATCH_RECORDS_MAX, RECORD_HEADERS_MAX } from "../../../../src/domain/limits.ts";
import { PackedRecords } from "../../../../src/engine/records/packed-records.ts";
import type { NewRecord } from "../../../../src/engine/records/record.ts";
import { runInline } from "../../../../src/lib/async/work-queue.ts";
import { isPicoError } from "../../../../src/lib/errors.ts";
import { MANY_APPENDS_MAX } from "../../../../src/wire/many-streams.ts";
import { encodeAppendEntries, type TestEntry } from "../../../support/append-entries.ts";
import { decodePicoBinaryBatch } from "../../../support/pico-batches.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";

const EMPTY: NewRecord = { key: null, headers: [], body: new Uint8Array(0) };
const NUMBERS = [0, 1, 127, 128, 16_384, 2 ** 31, 2 ** 32, Number.MAX_SAFE_INTEGER];
const TEXTS = ["", "/a", "/%C3%A9", "/é😀", "\ufeff/a", "/long".repeat(30)];

const entryOf = (count: number): TestEntry => ({ path: "/a", records: Array(count).fill(EMPTY) });
const withHeaders = (count: number): TestEntry => ({
  path: "/a",
  records: [{ ...EMPTY, headers: Array(count).fill({ name: "", value: null }) }],
});

function decode(body: Uint8Array): TestEntry[] {
  return runInline(appendEntrySteps(body, null)).map(({ entry: { batch, encoded: _encoded, ...terms }, records }) => {
    if (records === null) throw new Error("the batch exceeds a limit");
    // The packer must accept no batch that the decoder rejects.
    return { ...terms, records: records instanceof PackedRecords ? decodePicoBinaryBatch(batch) : records };
  });
}

function recordCounts(entries: readonly TestEntry[], subject: string | null = null): (number | null)[] {
  return runInline(appendEntrySteps(encodeAppendEntries(entries), subject)).map(({ records }) => records?.length ?? null);
}

function drawEntries(random: SeededRandom): TestEntry[] {
  const some = <T>(bound: number, draw: () => T) => Array.from({ length: random.below(bound) }, draw);
  const bytes = () => (random.below(4) === 0 ? null : random.bytes(random.below(30) === 0 ? 1100 : random.below(8)));
  return some(5, () => ({
    path: random.pick(TEXTS),
    close: random.below(2) === 0,
    producer: random.below(2) === 0 ? undefined : { id: random.pick(TEXTS), epoch: random.pick(NUMBERS), seq: random.pick(NUMBERS) },
    expectedTail: random.below(2) === 0 ? undefined : random.pick(NUMBERS),
    records: some(4, () => ({ key: bytes(), headers: some(2, () => ({ name: "h", value: bytes() })), body: bytes() })),
  }));
}

function mutate(random: SeededRandom, body: Uint8Array): Uint8Array {
  const at = random.below(body.length);
  const inserted = random.pick([new Uint8Array(0), random.bytes(1), random.bytes(4), new Uint8Array(random.below(10)).fill(0xff)]);
  const removedCount = random.pick([0, 1, inserted.length, body.length]);
  return new Uint8Array(Buffer.concat([body.subarray(0, at), inserted, body.subarray(at + removedCount)]));
}

test("the layout is fixed", () => {
  const entry = { ...entryOf(1), close: true, producer: { id: "p", epoch: 2, seq: 300 }, expectedTail: 7 };
  const hex = "01 022f61 07 0170 02 ac02 07 11 0100000001 ffffffff 00000000 00000000".replaceAll(" ", "");
  expect(encodeAppendEntries([entry]).toHex()).toBe(hex);
});

test("random entries are read as they were written", () => {
  const random = new SeededRandom(1);
  for (let i = 0; i < 500; i++) {
    const entries = drawEntries(random);
    const body = encodeAppendEntries(entries);
    expect(decode(body)).toEqual(entries);
    const forwarded = runInline(appendEntrySteps(body, null)).map(({ entry }) => entry.encoded.toHex());
    expect(forwarded).toEqual(entries.map((entry) => encodeAppendEntries([entry]).subarray(1).toHex()));
  }
}, 60_000);

test("a damaged body is rejected as a bad request, or has entries that survive a round trip", () => {
  const random = new SeededRandom(2);
  const counts = { accepted: 0, rejected: 0 };
  for (let i = 0; i < 5000; i++) {
    const body = mutate(random, encodeAppendEntries(drawEntries(random)));
    let entries: TestEntry[];
    try {
      entries = decode(body);
    } catch (error) {
      if (!isPicoError(error, "bad_request")) throw new Error(`failed on ${body.toHex()}`, { cause: error });
      counts.rejected += 1;
      continue;
    }
    counts.accepted += 1;
    expect(decode(encodeAppendEntries(entries))).toEqual(entries);
  }
  expect(Math.min(counts.accepted, counts.rejected)).toBeGreaterThan(500);
}, 60_000);

test.each([
  ["", "truncated at byte 0"],
  ["02", "version 2"],
  ["01 01ff", "invalid UTF-8"],
  ["01 012f 08", "unknown flags 8"],
  ["01 012f 04 ffffffffffffff7f", "exceeds 2^53"],
  ["01 012f 00 06 0100000000 00", "entry 0: binary batch: 1 unexpected trailing bytes"],
  ["01 012f 00 05 01ffffffff", "entry 0: binary batch: truncated"],
])("the body %p is malformed: %s", (hex, message) => {
  expect(() => decode(Uint8Array.fromHex(hex.replaceAll(" ", "")))).toThrow(message);
});

test("the number of entries is limited", () => {
  expect(recordCounts(Array(MANY_APPENDS_MAX).fill(entryOf(1)))).toHaveLength(MANY_APPENDS_MAX);
  expect(() => recordCounts(Array(MANY_APPENDS_MAX + 1).fill(entryOf(1)))).toThrow("more than 256 entries");
});

test("a well-formed batch beyond a limit does not affect the others", () => {
  const full = withHeaders(RECORD_HEADERS_MAX);
  expect(recordCounts([entryOf(BATCH_RECORDS_MAX + 1), withHeaders(RECORD_HEADERS_MAX + 1), full])).toEqual([null, null, 1]);
  expect(recordCounts([full, entryOf(1)], "ada")).toEqual([null, 1]);
});

test("many tiny records are decoded in steps, and only as many are taken as in one ordinary append", () => {
  const entries = Array(200).fill(entryOf(100));
  expect([...appendEntrySteps(encodeAppendEntries(entries), null)].length).toBeGreaterThan(10);
  expect(recordCounts(entries)).toEqual([...Array(100).fill(100), ...Array(100).fill(null)]);
}, 60_000);

test.each([
  [{ close: true }, [1]],
  [{ producer: { id: "p", epoch: 5, seq: 6 } }, [2, 1, 0x70, 5, 6]],
  [{ expectedTail: 300 }, [4, 0xac, 2]],
])("the terms %j have their documented flag and bytes", (terms, bytes) => {
  const versionAndPath = [1, 2, 0x2f, 0x61];
  const emptyBatch = [5, 1, 0, 0, 0, 0];
  expect([...encodeAppendEntries([{ ...entryOf(0), ...terms }])]).toEqual([...versionAndPath, ...bytes, ...emptyBatch]);
});
