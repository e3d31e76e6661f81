import { expect, test } from "bun:test";
import { BlockCache } from "../../../src/engine/read/block-cache.ts";
import type { ReadableObject } from "../../../src/engine/read/block-loader.ts";
import type { ObjectReader } from "../../../src/engine/read/object-reader.ts";
import { BufferPool, type Loan } from "../../../src/lib/buffer-pool.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import {
  blocksOf,
  buildCompressedObjects,
  namedStream,
  ReadOnlyStore,
  readersOf,
  type StreamInput,
} from "../objects/data-object-fixtures.ts";
import { readable } from "../records/record-fixtures.ts";

const pool = new BufferPool(0);

async function scanOf(streams: readonly StreamInput[]) {
  const [sealed] = await buildCompressedObjects(streams);
  if (sealed === undefined) throw new Error("expected an object");
  const store = new ReadOnlyStore();
  const reader = readersOf(store).readers.withCache(new BlockCache(4 * MIB), { isScan: true });
  return { sealed, store, reader, object: store.put(sealed) };
}

async function read(reader: ObjectReader, object: ReadableObject, streamId: number, loan: Loan) {
  const batches = await reader.readBatches(object, streamId, 0, MIB, undefined, loan);
  if (batches === "object_missing") throw new Error("expected batches");
  return batches;
}

const recordsOf = (batches: StreamInput["batches"]) => readable(batches.flatMap((batch) => [...batch.records()]));

test("a release frees the decompressed blocks of one read, and not those of another", async () => {
  const stream = namedStream(1, 0, 200, KIB);
  const { reader, object, store } = await scanOf([stream]);
  const [first, second] = [pool.openLoan(), pool.openLoan()];
  const [released, kept] = await Promise.all([read(reader, object, 1, first), read(reader, object, 1, second)]);
  const readCount = store.reads.length;
  first.release();
  expect(released[0]?.bytes.length).toBe(0);
  expect(recordsOf(kept)).toEqual(recordsOf(stream.batches));
  expect(recordsOf(await read(reader, object, 1, pool.openLoan()))).toEqual(recordsOf(stream.batches));
  expect(store.reads.length).toBe(readCount);
  expect(reader.cache.bytes).toBeLessThan(50 * KIB);
});

test.each([
  ["that streams share", [namedStream(1, 0, 10, KIB), namedStream(2, 0, 10, KIB)]],
  ["that is large", [namedStream(1, 0, 1, 300 * KIB)]],
])("a block %s is decompressed once, and outlives a release", async (_, streams) => {
  const { reader, object } = await scanOf(streams);
  const loan = pool.openLoan();
  const batches = await read(reader, object, 1, loan);
  loan.release();
  expect(recordsOf(batches)).toEqual(recordsOf(streams[0]?.batches ?? []));
  expect((await read(reader, object, streams.length, pool.openLoan()))[0]?.bytes).toBe(batches[0]?.bytes);
});

test("a flipped bit in any block fails the scan, also after a prefetch", async () => {
  const streams = [namedStream(1, 0, 200, KIB)];
  for (const { position, length } of blocksOf((await scanOf(streams)).sealed.bytes)) {
    const { reader, object, sealed } = await scanOf(streams);
    const at = position + length - 1;
    sealed.bytes[at] = (sealed.bytes[at] ?? 0) ^ 1;
    await reader.readAhead(object, 1, 0, 200, MIB);
    await expect(read(reader, object, 1, pool.openLoan())).rejects.toMatchObject({ code: "corrupt", details: { start: position } });
  }
});
