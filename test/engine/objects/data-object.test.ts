import { describe, expect, test } from "bun:test";
import type { DataObjectWriterOptions } from "../../../src/engine/objects/writer.ts";
import { DataObjectWriter } from "../../../src/engine/objects/writer.ts";
import type { ReadableObject } from "../../../src/engine/read/block-loader.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import { utf8Decoder } from "../../../src/lib/bytes.ts";
import type { RecordPosition } from "../../../src/metadata/commands/command.ts";
import { batchOf, plainRecord, RandomRecords, readable } from "../records/record-fixtures.ts";
import {
  blocksOf,
  bodyName,
  buildObjects,
  CLUSTER_ID,
  namedStream,
  ReadOnlyStore,
  readersOf,
  type StreamInput,
} from "./data-object-fixtures.ts";

/** Small blocks, leaves and objects, so that a few records cross every boundary. */
const SMALL: Partial<DataObjectWriterOptions> = { objectBytesTarget: 6000, blockBytesTarget: 300, leafBytes: 128 };

interface Fixture {
  readonly store: ReadOnlyStore;
  readonly objects: readonly ReadableObject[];
}

function store(streams: readonly StreamInput[], options: Partial<DataObjectWriterOptions> = {}): Fixture {
  const readOnly = new ReadOnlyStore();
  return { store: readOnly, objects: buildObjects(streams, options).map((object) => readOnly.put(object)) };
}

/** Reads a stream's records from an offset, page by page, across all objects in order. */
async function readAll(fixture: Fixture, streamId: number, fromOffset: number, bytesMax: number, readAheadBytes = 0, cacheBytes = 1 << 20) {
  const { readers } = readersOf(fixture.store, cacheBytes);
  const records = [];
  let offset = fromOffset;
  for (const object of fixture.objects) {
    for (;;) {
      const reading = readers.readBatches(object, streamId, offset, bytesMax);
      if (readAheadBytes > 0) await readers.readAhead(object, streamId, offset, 2 ** 53, readAheadBytes);
      const batches = await reading;
      if (batches === "object_missing") throw new Error("object missing");
      for (const batch of batches) {
        expect(batch.endOffset).toBeGreaterThan(offset);
        records.push(...batch.records(offset));
        offset = batch.endOffset;
      }
      if (batches.length === 0) break;
    }
  }
  return records;
}

function comesBefore(left: RecordPosition, right: RecordPosition): boolean {
  return left.streamId < right.streamId || (left.streamId === right.streamId && left.offset < right.offset);
}

function bodiesOf(records: readonly { readonly body: Uint8Array | null }[]): string {
  return records.map((record) => utf8Decoder.decode(record.body ?? new Uint8Array(0))).join("");
}

function names(streamId: number, from: number, to: number): string {
  return Array.from({ length: to - from }, (_, i) => bodyName(streamId, from + i)).join("");
}

describe("data objects", () => {
  test("return each stream's own records and tail state, whatever the sizes", async () => {
    for (let seed = 1; seed <= 8; seed++) {
      const random = new RandomRecords(seed);
      const streams: StreamInput[] = [];
      for (let streamId = random.below(5); streams.length < 60; streamId += 1 + random.below(4)) {
        const count = random.happens(0.1) ? random.below(150) : random.below(4);
        const firstOffset = random.happens(0.5) ? 0 : random.below(2 ** 40);
        const stream = namedStream(streamId, firstOffset, count, random.happens(0.05) ? 400 : 0);
        streams.push(random.happens(0.2) ? { ...stream, fromOffset: firstOffset + random.below(count + 2) } : stream);
      }
      const fixture = store(streams, { ...SMALL, level: seed % 2 });
      const { readers } = readersOf(fixture.store);
      for (const { streamId, tail, batches, fromOffset = 0 } of streams) {
        const first = Math.max(fromOffset, batches[0]?.baseOffset ?? 0);
        const retained = batches.flatMap((batch) => [...batch.records()]).filter((record) => record.offset >= fromOffset);
        const from = random.happens(0.5) ? 0 : first + random.below(retained.length + 2);
        const records = await readAll(fixture, streamId, from, random.below(800), random.below(600), random.happens(0.5) ? 2000 : 1 << 20);
        expect(readable(records)).toEqual(readable(retained.filter((record) => record.offset >= from)));
        const states = await Promise.all(fixture.objects.map((object) => readers.readTailState(object, streamId)));
        expect(states.filter((state) => state !== null)).toEqual([tail]);
        for (const other of [streamId - 1, streamId + 1]) {
          if (streams.some((stream) => stream.streamId === other)) continue;
          expect(await readAll(fixture, other, 0, 1000)).toEqual([]);
          for (const object of fixture.objects) expect(await readers.readTailState(object, other)).toBeNull();
        }
      }
    }
  });

  test("have disjoint, ascending ranges and correct summaries, and respect the size limit", () => {
    for (let seed = 1; seed <= 25; seed++) {
      const random = new RandomRecords(100 + seed);
      const streams = Array.from({ length: 80 }, (_, i) =>
        namedStream(i * 3, random.below(50), random.happens(0.1) ? 200 : random.below(5)),
      );
      const objects = buildObjects(streams, { ...SMALL, level: seed % 2 });
      expect(objects.length).toBeGreaterThan(1);
      let last: RecordPosition = { streamId: -1, offset: 0 };
      let recordCount = 0;
      let streamCount = 0;
      for (const { bytes, summary } of objects) {
        expect(summary.sizeBytes).toBe(bytes.length);
        expect(bytes.length).toBeLessThanOrEqual(6000);
        expect(comesBefore(last, summary.first)).toBe(true);
        expect(comesBefore(summary.last, summary.first)).toBe(false);
        last = summary.last;
        recordCount += summary.recordCount;
        streamCount += summary.streamCount;
      }
      expect(recordCount).toBe(streams.reduce((sum, stream) => sum + stream.batches.length, 0));
      expect(streamCount).toBeGreaterThanOrEqual(80);
      expect(streamCount).toBeLessThan(80 + objects.length);
    }
  });

  test("respect the block size limit, except for a block with a single record", () => {
    for (let bodyBytes = 80; bodyBytes <= 310; bodyBytes++) {
      const streams = [namedStream(1, 0, 1), namedStream(2, 0, 5, bodyBytes), namedStream(3, 0, 40), namedStream(4, 0, 1, bodyBytes)];
      for (const { bytes } of buildObjects(streams, SMALL)) {
        for (const block of blocksOf(bytes)) {
          expect(block.length > 300 && block.length < bodyBytes + 29).toBe(false);
          if (block.length > 300) expect(block.length).toBeLessThan(bodyBytes + 60);
        }
      }
    }
  });

  test("split a long stream, with the tail state only in the last object", async () => {
    const stream = namedStream(7, 5, 2000);
    const fixture = store([stream], SMALL);
    expect(fixture.objects.length).toBeGreaterThan(3);
    expect(bodiesOf(await readAll(fixture, 7, 0, 100))).toBe(names(7, 5, 2005));
    const { readers } = readersOf(fixture.store);
    const states = await Promise.all(fixture.objects.map((object) => readers.readTailState(object, 7)));
    expect(states.slice(0, -1).every((state) => state === null)).toBe(true);
    expect(states.at(-1)).toEqual(stream.tail);
    for (const [i, object] of fixture.objects.entries()) {
      const next = fixture.objects[i + 1]?.summary?.first ?? { streamId: 7, offset: 2005 };
      expect(object.summary?.last).toEqual({ streamId: 7, offset: next.offset - 1 });
    }
  });

  test("hold a record, or a tail state, larger than a whole object", async () => {
    const producers = new Map(
      Array.from({ length: 500 }, (_, i) => [`producer ${i}`, { producerEpoch: 1n, lastSeq: BigInt(i), lastUsedMs: i }]),
    );
    const large = { ...namedStream(2, 0, 1, 9000), tail: { ...emptyTailState(1), changeNumber: 3, producers } };
    const fixture = store([namedStream(1, 0, 3), large, namedStream(3, 0, 3)], SMALL);
    const { readers } = readersOf(fixture.store);
    for (const streamId of [1, 3]) expect(bodiesOf(await readAll(fixture, streamId, 0, 10))).toBe(names(streamId, 0, 3));
    expect((await readAll(fixture, 2, 0, 10))[0]?.body?.length).toBe(9000);
    const states = await Promise.all(fixture.objects.map((object) => readers.readTailState(object, 2)));
    expect(states.filter((state) => state !== null)).toEqual([large.tail]);
  });

  test("hold the tail state of a stream without records at its next offset", async () => {
    const streams = [4, 9].map((streamId) => ({ streamId, tail: { ...emptyTailState(streamId * 10), changeNumber: 1 }, batches: [] }));
    const fixture = store(streams);
    expect(fixture.objects[0]?.summary).toMatchObject({
      streamCount: 2,
      recordCount: 0,
      first: { streamId: 4, offset: 40 },
      last: { streamId: 9, offset: 90 },
    });
    const { readers } = readersOf(fixture.store);
    const [object] = fixture.objects;
    if (object === undefined) throw new Error("no object");
    expect(await readers.readTailState(object, 9)).toEqual(streams[1]?.tail ?? null);
    expect(await readers.readBatches(object, 9, 0, 100)).toEqual([]);
  });

  test("drop the records below a trim point that is before, inside or after a batch", async () => {
    for (let fromOffset = 9; fromOffset <= 14; fromOffset++) {
      const batch = batchOf(
        10,
        5,
        Array.from({ length: 3 }, (_, i) => plainRecord(bodyName(1, 10 + i))),
      );
      const tail = { ...emptyTailState(13), changeNumber: 1 };
      const fixture = store([{ streamId: 1, tail, batches: [batch], fromOffset }, namedStream(2, 0, 1)]);
      const first = Math.max(10, Math.min(13, fromOffset));
      expect(bodiesOf(await readAll(fixture, 1, 0, 100))).toBe(names(1, first, 13));
      expect(bodiesOf(await readAll(fixture, 2, 0, 100))).toBe(names(2, 0, 1));
    }
  });

  test("preserve a gap between batches, within a block and across blocks", async () => {
    const stream = namedStream(5, 0, 200);
    const batches = stream.batches.filter((_, i) => i < 3 || (i >= 50 && i < 120) || i >= 190);
    const fixture = store([namedStream(4, 0, 2), { ...stream, batches }], SMALL);
    for (let from = 0; from < 200; from++) {
      const offsets = (await readAll(fixture, 5, from, 50)).map((record) => record.offset);
      expect(offsets).toEqual(batches.map((batch) => batch.baseOffset).filter((offset) => offset >= from));
    }
  });

  test("have the same bytes when sealed twice, and empty input produces none", () => {
    const writer = new DataObjectWriter({ clusterId: CLUSTER_ID, level: 0, bytesExpected: 0 });
    writer.startStream(1, emptyTailState());
    writer.finishStream();
    writer.finish();
    const draft = writer.takeFinished();
    expect(draft?.seal(5).bytes.slice()).toEqual(draft?.seal(5).bytes.slice() ?? new Uint8Array(0));
    expect(draft?.seal(300).summary).toMatchObject({ objectId: 300, sizeBytes: draft?.seal(5).bytes.length ?? 0 });
    expect(writer.takeFinished()).toBeNull();
    expect(buildObjects([])).toEqual([]);
  });

  test("reject out-of-order streams and batches, and records beyond the tail state", () => {
    const writer = new DataObjectWriter({ clusterId: CLUSTER_ID, level: 0, bytesExpected: 0 });
    const [first, second, third] = namedStream(3, 0, 3).batches;
    if (first === undefined || second === undefined || third === undefined) throw new Error("no batches");
    expect(() => writer.add(first)).toThrow("broken invariant");
    writer.startStream(3, emptyTailState(2));
    expect(() => writer.startStream(4, emptyTailState())).toThrow("broken invariant");
    writer.add(second);
    expect(() => writer.add(first)).toThrow("broken invariant");
    expect(() => writer.add(third)).toThrow("broken invariant");
    expect(() => writer.finish()).toThrow("broken invariant");
    writer.finishStream();
    expect(() => writer.startStream(3, emptyTailState())).toThrow("broken invariant");
  });
});
