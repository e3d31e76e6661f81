/** Builds data objects for tests, and a store in which tests can corrupt them and count reads. */

import { OFFSET_MAX } from "../../../src/domain/limits.ts";
import { type BlockCodec, inlineCodec } from "../../../src/engine/objects/block-codec.ts";
import { DataObjectHead } from "../../../src/engine/objects/footer.ts";
import { decodeFooter, IndexEntries, type IndexEntry } from "../../../src/engine/objects/format.ts";
import type { SealedDataObject } from "../../../src/engine/objects/object-builder.ts";
import { DataObjectWriter, type DataObjectWriterOptions } from "../../../src/engine/objects/writer.ts";
import { BlockCache } from "../../../src/engine/read/block-cache.ts";
import type { ReadableObject } from "../../../src/engine/read/block-loader.ts";
import { ObjectReader } from "../../../src/engine/read/object-reader.ts";
import type { RecordBatchView } from "../../../src/engine/records/record-batch-view.ts";
import type { TailState } from "../../../src/engine/records/tail-state.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import type { ObjectStore } from "../../../src/io/storage/object-store.ts";
import { type Clock, systemClock } from "../../../src/lib/clock.ts";
import { batchOf, plainRecord } from "../records/record-fixtures.ts";

export const CLUSTER_ID = "cluster0";

/** One stream's input to the object writer. */
export interface StreamInput {
  readonly streamId: number;
  readonly tail: TailState;
  readonly batches: readonly RecordBatchView[];
  readonly fromOffset?: number;
}

/** A stream of `count` single-record batches. Each body names its stream and offset, so a misplaced record is detected. */
export function namedStream(streamId: number, firstOffset: number, count: number, bodyBytes = 0): StreamInput {
  const batches = Array.from({ length: count }, (_, i) =>
    batchOf(firstOffset + i, 1000 + firstOffset + i, [plainRecord(bodyName(streamId, firstOffset + i).padEnd(bodyBytes, "."))]),
  );
  const tail = { ...emptyTailState(firstOffset + count), changeNumber: firstOffset + count, lastTimestampMs: 1000 + firstOffset + count };
  return { streamId, tail, batches };
}

export function bodyName(streamId: number, offset: number): string {
  return `${streamId}/${offset};`;
}

/** Object ids count up from `firstObjectId`. */
export function buildObjects(
  streams: readonly StreamInput[],
  options: Partial<DataObjectWriterOptions> = {},
  firstObjectId = 1,
): SealedDataObject[] {
  const writer = new DataObjectWriter({ clusterId: CLUSTER_ID, level: 0, bytesExpected: 1000, ...options });
  const objects: SealedDataObject[] = [];
  for (const _ of write(writer, streams)) takeAll(writer, objects, firstObjectId);
  return objects;
}

export async function buildCompressedObjects(
  streams: readonly StreamInput[],
  options: Partial<DataObjectWriterOptions> = {},
): Promise<SealedDataObject[]> {
  const writer = new DataObjectWriter({ clusterId: CLUSTER_ID, level: 0, bytesExpected: 1000, compressor: inlineCodec, ...options });
  const objects: SealedDataObject[] = [];
  for (const _ of write(writer, streams)) {
    await writer.compress();
    takeAll(writer, objects, 1);
  }
  return objects;
}

/** Yields whenever the writer has to be drained. */
function* write(writer: DataObjectWriter, streams: readonly StreamInput[]): Generator<void> {
  for (const { streamId, tail, batches, fromOffset = 0 } of streams) {
    writer.startStream(streamId, tail, { start: fromOffset, end: OFFSET_MAX });
    for (const batch of batches) {
      writer.add(batch);
      if (writer.needsDrain) yield;
    }
    writer.finishStream();
    if (writer.needsDrain) yield;
  }
  writer.finish();
  yield;
}

function takeAll(writer: DataObjectWriter, objects: SealedDataObject[], firstObjectId: number): void {
  for (let draft = writer.takeFinished(); draft !== null; draft = writer.takeFinished()) {
    const { bytes, summary } = draft.seal(firstObjectId + objects.length);
    objects.push({ bytes: bytes.slice(), summary });
  }
}

/** Makes all records incompressible, for tests that depend on the sizes of objects. */
export const NO_GAIN_CODEC: BlockCodec = { ...inlineCodec, compress: async (block) => block };

/** Returns the index entries of an object's record blocks. */
export function blocksOf(bytes: Uint8Array): IndexEntry[] {
  const { filterPosition, version } = decodeFooter(bytes, "object").footer;
  const all = (entries: IndexEntries) => Array.from({ length: entries.count }, (_, at) => entries.at(at));
  const leaves = all(new DataObjectHead(bytes.subarray(filterPosition), "object").recordLeaves);
  return leaves.flatMap(({ position, length }) => all(IndexEntries.ofLeaf(bytes.subarray(position, position + length), version)));
}

/** A store that supports only reads and records the ranges read. */
export class ReadOnlyStore implements ObjectStore {
  readonly description = "test:";
  readonly reads: { readonly key: string; readonly start: number; readonly end: number }[] = [];
  readonly objects = new Map<string, Uint8Array>();
  /** While set, reads fail with this error. */
  failure: Error | null = null;

  put(object: SealedDataObject): ReadableObject {
    const readable: ReadableObject = { objectId: object.summary.objectId, random: "0123456789abcdef", summary: object.summary };
    this.objects.set(`${CLUSTER_ID}/data/${readable.random}/${readable.objectId}`, object.bytes);
    return readable;
  }

  async read(key: string, range = { start: 0, end: Number.MAX_SAFE_INTEGER }): Promise<Uint8Array | null> {
    this.reads.push({ key, ...range });
    if (this.failure !== null) throw this.failure;
    return this.objects.get(key)?.slice(range.start, range.end) ?? null;
  }

  create = unsupported;
  createStreamed = unsupported;
  digest = unsupported;
  size = unsupported;
  list = unsupported;
  delete = unsupported;
  close = unsupported;
}

async function unsupported(): Promise<never> {
  throw new Error("only reads are modelled");
}

export function readersOf(
  store: ObjectStore,
  cacheBytes = 1 << 20,
  clock: Clock = systemClock,
  largeReadsBytesMax?: number,
): { readonly readers: ObjectReader; readonly cache: BlockCache } {
  const cache = new BlockCache(cacheBytes);
  return { readers: new ObjectReader(store, cache, CLUSTER_ID, clock, { largeReadsBytesMax }), cache };
}
