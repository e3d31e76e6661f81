import { describe, expect, test } from "bun:test";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { unwrapBatch } from "../../src/engine/kafka-batch/wrapping.ts";
import { decodeFooter, isCompressed } from "../../src/engine/objects/format.ts";
import type { ReadableObject } from "../../src/engine/read/block-loader.ts";
import { RecordBatchView } from "../../src/engine/records/record-batch-view.ts";
import { decodeTailState } from "../../src/engine/records/tail-state-format.ts";
import { decodeWalEntries } from "../../src/engine/wal/entry.ts";
import { ByteReader } from "../../src/lib/bytes.ts";
import { isPicoError } from "../../src/lib/errors.ts";
import {
  GOLDEN_ENTRIES,
  GOLDEN_ENTRY_PARTS,
  GOLDEN_FULL,
  GOLDEN_KAFKA_ENTRIES,
  GOLDEN_PLAIN,
  GOLDEN_SENDER_HEADS,
  GOLDEN_STREAMS,
  GOLDEN_TAIL,
  GOLDEN_TAIL_PARTS,
  GOLDEN_TIMESTAMP_MS,
  goldenFiles,
} from "./golden/write-records.ts";
import { blocksOf, ReadOnlyStore, readersOf } from "./objects/data-object-fixtures.ts";
import { readable, stored } from "./records/record-fixtures.ts";

const directory = join(import.meta.dir, "golden");

function golden(name: string): Uint8Array {
  return new Uint8Array(readFileSync(join(directory, `${name}.bin`)));
}

async function codeOf(run: () => unknown): Promise<string> {
  try {
    await run();
    return "none";
  } catch (error) {
    if (!isPicoError(error)) throw error;
    return error.code;
  }
}

test("encoding reproduces every golden file byte for byte", () => {
  const files = goldenFiles();
  for (const [name, bytes] of Object.entries(files)) expect({ name, hex: golden(name).toHex() }).toEqual({ name, hex: bytes.toHex() });
  const present = readdirSync(directory).filter((name) => /^(record-batch|tail-state|wal-entries|data-object)-.*\.bin$/.test(name));
  expect(present.sort()).toEqual([...Object.keys(files), "data-object-compressed"].map((name) => `${name}.bin`).sort());
});

test("the golden entries of queue senders, with a tail state of version 5, decode to what was written", () => {
  expect([...decodeWalEntries(golden("wal-entries-senders"), "golden")]).toMatchObject([...GOLDEN_SENDER_HEADS]);
});

test("golden record batches decode to what was written, and malformed ones are corrupt", async () => {
  const read = (name: string) => readable(new RecordBatchView(golden(name)).records());
  expect(read("record-batch-plain")).toEqual(readable(stored(300, GOLDEN_TIMESTAMP_MS, GOLDEN_PLAIN)));
  expect(read("record-batch-with-keys-headers-and-nulls")).toEqual(readable(stored(300, GOLDEN_TIMESTAMP_MS, GOLDEN_FULL)));
  for (const defect of ["cut-in-header", "cut-in-body", "unknown-flag"])
    expect(await codeOf(() => read(`record-batch-${defect}`))).toBe("corrupt");
});

test("golden tail states decode to what was written; a truncated one is corrupt and a newer one incompatible", async () => {
  const read = (name: string) => decodeTailState(new ByteReader(golden(name)));
  expect(read("tail-state-whole")).toEqual(GOLDEN_TAIL);
  const parts = new ByteReader(golden("tail-state-each-part-alone"));
  expect(GOLDEN_TAIL_PARTS.map(() => decodeTailState(parts))).toEqual([...GOLDEN_TAIL_PARTS]);
  parts.expectEnd();
  expect(await codeOf(() => read("tail-state-cut"))).toBe("corrupt");
  expect(await codeOf(() => read("tail-state-newer-version"))).toBe("incompatible");
});

test("golden WAL entries decode to what was written, and malformed ones are corrupt", async () => {
  const read = (name: string) => [...decodeWalEntries(golden(name), name)];
  for (const [name, written] of Object.entries({ whole: GOLDEN_ENTRIES, "each-part-alone": GOLDEN_ENTRY_PARTS })) {
    const entries = read(`wal-entries-${name}`);
    expect(entries.length).toBe(written.length);
    for (const [i, [head, records]] of written.entries()) {
      expect(entries[i]).toMatchObject(head);
      const expected = stored(entries[i]?.baseOffset ?? -1, head.timestampMs, records ?? []);
      expect(readable(entries[i]?.batch?.records() ?? [])).toEqual(readable(expected));
    }
  }
  for (const defect of ["cut", "unknown-flag"]) expect(await codeOf(() => read(`wal-entries-${defect}`))).toBe("corrupt");
});

test("golden entries from Kafka decode to what was written, and only their object needs version 3", () => {
  const entries = [...decodeWalEntries(golden("wal-entries-kafka"), "entries")];
  expect(entries).toMatchObject(GOLDEN_KAFKA_ENTRIES.map(([head]) => head));
  const cursors = [entries[0]?.batch?.cursorAt(300), entries[0]?.batch?.cursorAt(301), entries[1]?.batch?.cursorAt(304)];
  expect(cursors.map((cursor) => cursor?.createTimeMs)).toEqual([-1, 1, GOLDEN_TIMESTAMP_MS]);
  expect(cursors.map((cursor) => cursor?.maxCreateTimeMs)).toEqual(Array(3).fill(GOLDEN_TIMESTAMP_MS + 5));
  expect(cursors[1]?.record()).toMatchObject({ key: Uint8Array.of(0x6b), body: Uint8Array.of(0x62) });
  expect(["kafka", "level-0"].map((name) => decodeFooter(golden(`data-object-${name}`), name).footer.version)).toEqual([3, 1]);
});

test("a golden wrapped batch unwraps to its records, and its object needs version 4", () => {
  const batches = [...decodeWalEntries(golden("wal-entries-wrapped"), "entries")].flatMap(({ batch }) => batch ?? []);
  expect(batches.map(({ wrapped }) => wrapped)).toEqual([
    { earlierMaxCreateTimeMs: 6, maxCreateTimeMs: 7, sizeBytes: 3, decompressedBytes: 17 },
  ]);
  expect(batches.flatMap(unwrapBatch).flatMap((batch) => [...batch.records()])).toEqual([
    { offset: 300, timestampMs: GOLDEN_TIMESTAMP_MS, eventTimeMs: 7, key: null, headers: [], body: Uint8Array.of(0x61) },
    { offset: 301, timestampMs: GOLDEN_TIMESTAMP_MS, eventTimeMs: 5, key: Uint8Array.of(0x6b), headers: [], body: Uint8Array.of(0x62) },
  ]);
  expect(decodeFooter(golden("data-object-wrapped"), "object").footer.version).toBe(4);
});

describe("golden data objects", () => {
  const sizeBytes = golden("data-object-level-0").length;

  /** Reads every record and tail state of a golden object. */
  async function readAll(name: string, level = 0, size = sizeBytes): Promise<unknown[]> {
    const store = new ReadOnlyStore();
    const position = { streamId: 0, offset: 0 };
    const summary = { objectId: 1, level, sizeBytes: size, streamCount: 3, recordCount: 43, first: position, last: position };
    const object: ReadableObject = store.put({ bytes: golden(name), summary });
    const { readers } = readersOf(store);
    const found: unknown[] = [];
    for (const { streamId } of GOLDEN_STREAMS) {
      const batches = await readers.readBatches(object, streamId, 0, 1e9);
      if (batches === "object_missing") throw new Error("object missing");
      found.push({
        tail: await readers.readTailState(object, streamId),
        records: readable(batches.flatMap((batch) => [...batch.records()])),
      });
    }
    return found;
  }

  test("decode to what was written", async () => {
    const expected = GOLDEN_STREAMS.map(({ tail, batches }) => ({
      tail,
      records: readable(batches.flatMap((batch) => [...batch.records()])),
    }));
    expect(await readAll("data-object-level-0")).toEqual(expected);
    expect(await readAll("data-object-level-1", 1, golden("data-object-level-1").length)).toEqual(expected);
    const compressed = golden("data-object-compressed");
    expect(new Set(blocksOf(compressed).map(isCompressed))).toEqual(new Set([true, false]));
    expect(await readAll("data-object-compressed", 0, compressed.length)).toEqual(expected);
  });

  test("are corrupt if modified or swapped, and incompatible if newer", async () => {
    const corrupted = readdirSync(directory).filter((name) => /^data-object-(flipped|cut|of)-/.test(name));
    expect(corrupted.length).toBe(9);
    for (const name of corrupted) expect([name, await codeOf(() => readAll(name.slice(0, -4)))]).toEqual([name, "corrupt"]);
    expect(await codeOf(() => readAll("data-object-newer-version"))).toBe("incompatible");
  });
});
