import { describe, expect, spyOn, test } from "bun:test";
import { type BlockCodec, inlineCodec, threadedCodec } from "../../../src/engine/objects/block-codec.ts";
import { decodeFooter, isCompressed } from "../../../src/engine/objects/format.ts";
import { COMPRESSED_BLOCK_BYTES_MAX } from "../../../src/engine/objects/limits.ts";
import type { SealedDataObject } from "../../../src/engine/objects/object-builder.ts";
import { BlockCache } from "../../../src/engine/read/block-cache.ts";
import { ObjectReader } from "../../../src/engine/read/object-reader.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import { verifyObject } from "../../../src/engine/scrub/verify-object.ts";
import { concatBytes } from "../../../src/lib/bytes.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { zstdContentBytes } from "../../../src/lib/encoding/zstd-frame.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import { buildBatch, storeWrapped, textRecord } from "../../api/kafka/support/batches.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import { batchOf, readable } from "../records/record-fixtures.ts";
import {
  blocksOf,
  buildCompressedObjects,
  buildObjects,
  CLUSTER_ID,
  namedStream,
  ReadOnlyStore,
  readersOf,
  type StreamInput,
} from "./data-object-fixtures.ts";

const SMALL = { objectBytesTarget: 20_000, blockBytesTarget: 1000, leafBytes: 200 };

function randomStream(streamId: number, count: number, bodyBytes: number): StreamInput {
  const random = new SeededRandom(streamId);
  const batches = Array.from({ length: count }, (_, at) => batchOf(at, 1000, [{ key: null, headers: [], body: random.bytes(bodyBytes) }]));
  return { streamId, tail: emptyTailState(count), batches };
}

async function recordsIn(objects: readonly SealedDataObject[], streamId: number, codec: BlockCodec = inlineCodec): Promise<unknown[]> {
  const store = new ReadOnlyStore();
  const readers = new ObjectReader(store, new BlockCache(MIB), CLUSTER_ID, systemClock, { codec });
  const records: unknown[] = [];
  for (const object of objects.map((sealed) => store.put(sealed))) {
    for (let offset = 0; ; ) {
      const batches = await readers.readBatches(object, streamId, offset, 3000);
      if (batches === "object_missing") throw new Error("the object is missing");
      if (batches.length === 0) break;
      records.push(...readable(batches.flatMap((batch) => [...batch.records()])));
      offset = batches.at(-1)?.endOffset ?? 0;
    }
  }
  return records;
}

function scrub({ bytes, summary }: SealedDataObject): Promise<void> {
  return verifyObject("key", { clusterId: CLUSTER_ID, ...summary }, async (start, end) => bytes.slice(start, end));
}

describe.each([
  ["on this thread", inlineCodec],
  ["on other threads", threadedCodec],
])("blocks that are compressed %s", (_, codec) => {
  test("read back the same beside incompressible ones, across blocks and objects", async () => {
    const streams = Array.from({ length: 30 }, (_, id) =>
      id % 3 === 1 ? randomStream(id, id, 700) : namedStream(id, 0, 1 + ((id * 37) % 200), id * 20),
    );
    const objects = await buildCompressedObjects(streams, { ...SMALL, compressor: codec });
    expect(objects.length).toBeGreaterThan(3);
    expect(new Set(objects.flatMap(({ bytes }) => blocksOf(bytes).map(isCompressed)))).toEqual(new Set([true, false]));
    for (const object of objects) {
      expect(object.bytes.length).toBeLessThanOrEqual(SMALL.objectBytesTarget);
      await scrub(object);
    }
    for (const { streamId, batches } of streams) {
      expect(await recordsIn(objects, streamId, codec)).toEqual(readable(batches.flatMap((batch) => [...batch.records()])));
    }
  });

  test("may be a single record of several MiB", async () => {
    const stream = namedStream(1, 0, 2, 3 * MIB);
    const objects = await buildCompressedObjects([stream], { compressor: codec });
    expect(objects[0]?.bytes.length).toBeLessThan(10 * KIB);
    expect(await recordsIn(objects, 1, codec)).toEqual(await recordsIn(buildObjects([stream]), 1));
  });

  const bomb = Bun.zstdCompressSync(new Uint8Array(32 * MIB));
  const faults: Record<string, (block: Uint8Array) => Uint8Array> = {
    "is not zstd": () => new Uint8Array(100).fill(7),
    "is truncated": (block) => Bun.zstdCompressSync(block).subarray(0, -10),
    "is too short": (block) => Bun.zstdCompressSync(block.subarray(1)),
    "is one byte too long": (block) => Bun.zstdCompressSync(concatBytes([block, Uint8Array.of(0)])),
    "expands to far more than its index entry states": () => bomb,
  };
  test("are never decompressed beyond the limit, whatever their first frame declares", async () => {
    const bytesMax = 70_000;
    const followed = concatBytes([Bun.zstdCompressSync(new Uint8Array(bytesMax)), bomb]);
    const understated = new Uint8Array(Bun.zstdCompressSync(new Uint8Array(2 * bytesMax)));
    new DataView(understated.buffer).setUint32(5, bytesMax, true);
    expect(zstdContentBytes(understated)).toBe(bytesMax);
    for (const frame of [followed, understated]) {
      const output = await codec.decompress(frame, bytesMax).catch(() => new Uint8Array());
      expect(output.length).toBeLessThanOrEqual(bytesMax);
    }
  });

  for (const [fault, frameOf] of Object.entries(faults)) {
    test.each([20 * KIB, 400 * KIB])(`are corrupt if one of %d bytes has the right checksum but ${fault}`, async (bodyBytes) => {
      const objects = await buildCompressedObjects([namedStream(1, 0, 1, bodyBytes)], {
        compressor: { compress: async (block) => frameOf(block) },
      });
      await expect(recordsIn(objects, 1, codec)).rejects.toMatchObject({ code: "corrupt", details: { start: 8 } });
    });
  }
});

describe("a compressing writer", () => {
  test("fills objects up to their target in stored bytes", async () => {
    const objects = await buildCompressedObjects([namedStream(1, 0, 4000, 40)], SMALL);
    expect(objects.length).toBeLessThan(buildObjects([namedStream(1, 0, 4000, 40)], SMALL).length / 3);
    for (const { bytes } of objects.slice(0, -1)) expect(bytes.length).toBeGreaterThan(SMALL.objectBytesTarget / 2);
  });

  test("ends an object at 16 times its target before compression", async () => {
    const objects = await buildCompressedObjects([namedStream(1, 0, 100, 5000)], SMALL);
    expect(objects.map(({ summary }) => summary.recordCount)).toEqual([64, 36]);
  });

  test("writes the old layout if nothing gains, or if the compressor fails", async () => {
    const random = [randomStream(1, 10, 700)];
    expect(await buildCompressedObjects(random, SMALL)).toEqual(buildObjects(random, SMALL));
    const text = [namedStream(1, 0, 10, 700)];
    const compressor = { compress: () => Promise.reject(new Error("out of memory")) };
    expect(await buildCompressedObjects(text, { ...SMALL, compressor })).toEqual(buildObjects(text, SMALL));
  });

  test("tries few blocks of a stream that gains nothing, and all of the next stream's", async () => {
    const compressor = { ...inlineCodec };
    const compress = spyOn(compressor, "compress");
    const [object] = await buildCompressedObjects([randomStream(1, 300, 900), namedStream(2, 0, 20, 900)], {
      objectBytesTarget: 400_000,
      blockBytesTarget: 1000,
      compressor,
    });
    expect(compress.mock.calls.length).toBeLessThan(120);
    const blocks = blocksOf(object?.bytes ?? new Uint8Array());
    expect(blocks.filter(({ streamId }) => streamId === 2).length).toBeGreaterThan(0);
    for (const block of blocks) expect(isCompressed(block)).toBe(block.streamId === 2);
  });

  test.each([
    ["text that its producer did not compress", "none", "x".repeat(20_000), true],
    ["text that its producer compressed", "gzip", new SeededRandom(1).bytes(10_000).toHex(), false],
    ["text that would keep more than half of its size", "none", new SeededRandom(1).bytes(15_000).toBase64(), false],
  ] as const)("decides on a wrapped batch of %s", async (_, compression, text, expected) => {
    const compressor = { ...inlineCodec };
    const compress = spyOn(compressor, "compress");
    const batches = [storeWrapped(buildBatch([textRecord(text)], { compression }))];
    const objects = await buildCompressedObjects([{ streamId: 1, tail: emptyTailState(1), batches }], { compressor });
    expect(objects.flatMap(({ bytes }) => blocksOf(bytes).map(isCompressed))).toEqual([expected]);
    if (compression !== "none") expect(compress).not.toHaveBeenCalled();
  });

  test("samples few blocks of a stream whose wrapped batches do not compress", async () => {
    const random = new SeededRandom(1);
    const batches = Array.from({ length: 80 }, (_, offset) =>
      storeWrapped(buildBatch([textRecord(random.bytes(15_000).toBase64())]), offset),
    );
    using sample = spyOn(Bun, "zstdCompressSync");
    await buildCompressedObjects([{ streamId: 1, tail: emptyTailState(80), batches }], {
      objectBytesTarget: 4_000_000,
      blockBytesTarget: 21_000,
    });
    expect(sample.mock.calls.length).toBeGreaterThan(8);
    expect(sample.mock.calls.length).toBeLessThan(20);
  });

  test("compresses the records of many small streams together", async () => {
    const streams = Array.from({ length: 500 }, (_, id) => namedStream(id, 0, 1, 300));
    const [object] = await buildCompressedObjects(streams);
    expect(decodeFooter(object?.bytes ?? new Uint8Array(), "object").footer.version).toBe(4);
    expect(object?.bytes.length).toBeLessThan(0.3 * 500 * 300);
  });
});

describe("a compressed object", () => {
  test("with any flipped byte is corrupt to a scrub, and to a reader either corrupt or unchanged", async () => {
    const [object] = await buildCompressedObjects([namedStream(1, 0, 40, 60)], SMALL);
    if (object === undefined) throw new Error("no object");
    const expected = await recordsIn([object], 1);
    for (let at = 0; at < object.bytes.length; at++) {
      const damaged = { ...object, bytes: object.bytes.with(at, (object.bytes[at] ?? 0) ^ 0x10) };
      await expect(scrub(damaged)).rejects.toMatchObject({ code: "corrupt" });
      const found = await recordsIn([damaged], 1).catch(({ code }) => code);
      if (found !== "corrupt") expect(found).toEqual(expected);
    }
  });

  test("counts against the block cache, a page and a size search as it does uncompressed", async () => {
    const streams = [namedStream(1, 0, 2000, 1000)];
    const measure = async ([sealed]: readonly SealedDataObject[]) => {
      if (sealed === undefined) throw new Error("no object");
      const store = new ReadOnlyStore();
      const object = store.put(sealed);
      const { readers, cache } = readersOf(store, 10 * MIB);
      const batches = await readers.readBatches(object, 1, 0, 500 * KIB);
      return {
        batchCount: batches.length,
        cachedKib: Math.round(cache.bytes / (16 * KIB)),
        blocks: await readers.listBlocks(object, 1, 0, 2000),
      };
    };
    expect(await measure(await buildCompressedObjects(streams))).toEqual(await measure(buildObjects(streams)));
  });

  test("is never built with a block that a reader would refuse to decompress", async () => {
    const body = new Uint8Array(COMPRESSED_BLOCK_BYTES_MAX);
    const batches = [batchOf(0, 1000, [{ key: null, headers: [], body }])];
    const [object] = await buildCompressedObjects([{ streamId: 1, tail: emptyTailState(1), batches }]);
    expect(blocksOf(object?.bytes ?? new Uint8Array()).map(isCompressed)).toEqual([false]);
  });
});
