/**
 * Builds data objects from the records and tail states of streams, given in ascending order of ids:
 *
 *     for each stream: startStream (or startPart), add for each of its batches in order, finishStream
 *     finish
 *
 * After each of these calls, `takeFinished` returns the completed objects until it returns null. The writer thus holds one
 * object at a time, and the caller may pause between any two calls.
 *
 * Invariants:
 * - The objects cover disjoint, ascending ranges of record positions. A stream may span objects; its tail state, if given,
 *   goes into the object with its last records.
 * - The range of an object with a tail state extends at least to the last record that the state covers, wherever that
 *   record is stored. This is how readers find the newest state (`object-index.ts`).
 * - An object is at most `OBJECT_BYTES_TARGET` long, unless a single record or tail state is longer. Space for a tail
 *   state is reserved from the start of its stream.
 * - A block is at most `BLOCK_BYTES_TARGET` long, unless it holds a single record, wrapped batch or tail state.
 * - The object id is assigned last, by `seal`, so no ids need to be reserved before the number of objects is known.
 */
import { assert } from "../../lib/assert.ts";
import { ByteWriter, utf8Encoder } from "../../lib/bytes.ts";
import { checksum64 } from "../../lib/checksum.ts";
import { KIB, OBJECT_BYTES_TARGET, OFFSET_MAX } from "../../lib/limits.ts";
import type { ObjectSummary, RecordPosition } from "../../metadata/commands/command.ts";
import { mergeRecordBatches } from "../records/record-batch.ts";
import { BATCH_HEADER_BYTES, type RecordBatchView, RecordCursor, TIME_PREFIX_BYTES } from "../records/record-batch-view.ts";
import type { TailState } from "../records/tail-state.ts";
import { encodeTailState } from "../records/tail-state-format.ts";
import { BlockSectionWriter } from "./block-section-writer.ts";
import { BloomFilter } from "./bloom-filter.ts";
import {
  DATA_OBJECT_MAGIC,
  type DataObjectFooter,
  DIRECTORY_ENTRY_BYTES,
  encodeFooter,
  encodeIndexEntry,
  INDEX_ENTRY_BYTES,
  type IndexEntry,
  PART_COUNT_BYTES,
} from "./format.ts";
import { BLOCK_BYTES_TARGET, INDEX_LEAF_BYTES } from "./limits.ts";

/** Size limit of a data object's top-level index. */
const INDEX_TOP_BYTES_MAX = 64 * KIB;

export interface DataObjectWriterOptions {
  readonly clusterId: string;
  /** Level 0 objects come from uploads and have a Bloom filter. */
  readonly level: number;
  /** Estimated total size, used to preallocate the buffer. It does not affect the size limit of objects. */
  readonly bytesExpected: number;
  /** Returns a buffer of at least this size, with any contents. @default a new one */
  readonly allocate?: (bytes: number) => Uint8Array;
  /** @default OBJECT_BYTES_TARGET */
  readonly objectBytesTarget?: number;
  /** @default BLOCK_BYTES_TARGET */
  readonly blockBytesTarget?: number;
  /** @default INDEX_LEAF_BYTES */
  readonly leafBytes?: number;
}

/** Offsets `[start, end)`. */
export interface OffsetRange {
  readonly start: number;
  readonly end: number;
}

/** An object's final bytes and the summary that a commit records. */
export interface SealedDataObject {
  /** Exactly the object; shares memory with the draft. */
  readonly bytes: Uint8Array;
  readonly summary: ObjectSummary;
}

/** A complete object that has no id yet. */
export class DataObjectDraft {
  constructor(
    private readonly out: ByteWriter,
    private readonly footer: Omit<DataObjectFooter, "objectId">,
    private readonly footerStart = out.length,
  ) {}

  /** Bytes without the footer. */
  get byteLength(): number {
    return this.footerStart;
  }

  /** The buffer that holds the object. */
  get buffer(): Uint8Array {
    return this.out.buffer;
  }

  seal(objectId: number): SealedDataObject {
    const { level, streamCount, recordCount, first, last } = this.footer;
    this.out.length = this.footerStart;
    encodeFooter(this.out, { ...this.footer, objectId });
    const bytes = this.out.written();
    return { bytes, summary: { objectId, level, sizeBytes: bytes.length, streamCount, recordCount, first, last } };
  }
}

/** How much a merge can lengthen a batch, by rewriting its first timestamp, or its first create time, as a delta. */
const TIMESTAMP_GROWTH_BYTES = 7;
/** Upper bound for the footer (without the cluster id), the filter's fixed part and other overhead. */
const OBJECT_FIXED_BYTES = 256;
const FILTER_BYTES_PER_STREAM = 2;
/** Leaves room for directories and the index, since outgrowing a buffer doubles it. */
const INDEX_ALLOWANCE = 1.01;

/**
 * A batch of at least this share of a block is copied unchanged, if it fits into one. Merging it with its neighbours would
 * save only its header, and would have to visit each record.
 */
const COPIED_BATCH_SHARE_MIN = 1 / 16;
const BLOCK_FRAMING_BYTES = DIRECTORY_ENTRY_BYTES + PART_COUNT_BYTES;

/** The cost of one record, expressed in copied bytes: in a small batch, which is merged, and in a huge one, which is split. */
const MERGED_RECORD_WORK_BYTES = 12;
const SPLIT_RECORD_WORK_BYTES = 128;

/** What `add` costs for a batch, in bytes of a work slice. Tiny records cost far more than their size suggests. */
export function workBytesOf(batch: RecordBatchView): number {
  if (batch.wrapped !== null || isCopied(batch, BLOCK_BYTES_TARGET)) return batch.byteLength;
  return batch.byteLength + batch.count * (batch.byteLength < BLOCK_BYTES_TARGET / 2 ? MERGED_RECORD_WORK_BYTES : SPLIT_RECORD_WORK_BYTES);
}

function isCopied({ byteLength }: RecordBatchView, blockBytes: number): boolean {
  return (
    byteLength >= Math.max(blockBytes * COPIED_BATCH_SHARE_MIN, 8 * BATCH_HEADER_BYTES) && byteLength + BLOCK_FRAMING_BYTES <= blockBytes
  );
}

function objectVersionOf({ timeFlags, mayHaveReferences, wrapped }: RecordBatchView): number {
  if (wrapped !== null) return 4;
  return timeFlags !== 0 ? 3 : mayHaveReferences ? 2 : 1;
}

/** The object being built. */
class ObjectInProgress {
  readonly records: BlockSectionWriter;
  /** A separate buffer, appended after the record blocks when the object is finished. */
  readonly states = new BlockSectionWriter(new ByteWriter(4096));
  readonly streamIds: number[] = [];
  recordCount = 0;
  version = 1;
  first: RecordPosition | null = null;
  last: RecordPosition | null = null;

  constructor(readonly out: ByteWriter) {
    out.bytes(utf8Encoder.encode(DATA_OBJECT_MAGIC));
    this.records = new BlockSectionWriter(out);
  }

  get isEmpty(): boolean {
    return this.first === null;
  }

  extendRange(streamId: number, firstOffset: number, lastOffset: number): void {
    this.first ??= { streamId, offset: firstOffset };
    this.last = { streamId, offset: lastOffset };
    if (this.streamIds.at(-1) !== streamId) this.streamIds.push(streamId);
  }

  /** Upper bound of the object's length if it were finished now. The open record block counts as full. */
  bytesBound(blockBytesTarget: number): number {
    const openBlock = this.records.blockBytes;
    const blockCount = this.records.entries.length + this.states.entries.length + 2;
    return (
      this.out.length +
      Math.max(0, blockBytesTarget - openBlock) +
      this.states.out.length +
      this.states.blockBytes +
      blockCount * 2 * INDEX_ENTRY_BYTES +
      this.streamIds.length * FILTER_BYTES_PER_STREAM +
      OBJECT_FIXED_BYTES
    );
  }
}

/** The stream between `startStream` and `finishStream`. */
interface OpenStream {
  readonly streamId: number;
  /** Records outside this range are dropped. */
  readonly retained: OffsetRange;
  /** Null if the tail state is in another object. */
  readonly tail: TailState | null;
  /** True if the tail state covers all the records that are added. */
  readonly isWhole: boolean;
  /** Offset after the last record added. */
  offset: number;
}

export class DataObjectWriter {
  readonly #clusterId: string;
  readonly #level: number;
  readonly #objectBytesTarget: number;
  readonly #blockBytesTarget: number;
  readonly #leafBytes: number;
  readonly #allocate: (bytes: number) => Uint8Array;
  #bytesExpected: number;
  #object: ObjectInProgress | null = null;
  #stream: OpenStream | null = null;
  /** The open stream's tail state, encoded. */
  readonly #state = new ByteWriter();
  #lastStreamId = -1;
  /** Records taken and not yet written to the open block: `[#pendingFrom, #pendingTo)` of these batches. */
  #pending: RecordBatchView[] = [];
  #pendingFrom = 0;
  #pendingTo = 0;
  /** Upper bound of the pending records' encoded size. */
  #pendingBytes = 0;
  #finished: DataObjectDraft[] = [];

  constructor(options: DataObjectWriterOptions) {
    this.#clusterId = options.clusterId;
    this.#level = options.level;
    this.#allocate = options.allocate ?? ((bytes) => new Uint8Array(bytes));
    this.#bytesExpected = options.bytesExpected;
    this.#objectBytesTarget = options.objectBytesTarget ?? OBJECT_BYTES_TARGET;
    this.#blockBytesTarget = options.blockBytesTarget ?? BLOCK_BYTES_TARGET;
    this.#leafBytes = options.leafBytes ?? INDEX_LEAF_BYTES;
  }

  /** Begins a stream, whose id must be above all earlier ones. Records outside `retained` are dropped. */
  startStream(streamId: number, tail: TailState, retained: OffsetRange = { start: 0, end: OFFSET_MAX }): void {
    this.#start(streamId, tail, retained, true);
  }

  /**
   * Like `startStream`, but for the portion of a stream that some input objects hold. The tail state may be in another
   * object (null) or be older than the records.
   */
  startPart(streamId: number, tail: TailState | null, retained: OffsetRange): void {
    this.#start(streamId, tail, retained, false);
  }

  #start(streamId: number, tail: TailState | null, retained: OffsetRange, isWhole: boolean): void {
    assert(this.#stream === null, "a stream is finished before the next begins");
    assert(streamId > this.#lastStreamId, "streams come in ascending order of ids");
    this.#state.length = 0;
    if (tail !== null) encodeTailState(this.#state, tail);
    this.#stream = { streamId, retained, tail, isWhole, offset: 0 };
    this.#lastStreamId = streamId;
    const object = this.#object;
    if (object !== null && this.#bytesBound(object) > this.#objectBytesTarget) this.#finishObject(object);
  }

  /** Adds the stream's next batch, in offset order. Its bytes must stay unchanged until `finishStream`. */
  add(batch: RecordBatchView): void {
    const stream = this.#openStream();
    const { retained } = stream;
    if (batch.endOffset <= retained.start || batch.baseOffset >= retained.end) return;
    assert(batch.baseOffset >= stream.offset, "the batches of a stream come in order");
    assert(!stream.isWhole || batch.endOffset <= (stream.tail?.nextOffset ?? 0), "the tail state covers the records");
    stream.offset = batch.endOffset;
    const isRetainedWhole = batch.baseOffset >= retained.start && batch.endOffset <= retained.end;
    // A wrapped batch cannot be cut, so it stays whole until none of its records is retained.
    if (batch.wrapped !== null || (isRetainedWhole && isCopied(batch, this.#blockBytesTarget))) {
      this.#copy(stream, batch);
      return;
    }
    let growthBytes = batch.timeFlags === 0 ? TIMESTAMP_GROWTH_BYTES : 2 * TIMESTAMP_GROWTH_BYTES;
    const wholeBytes = batch.byteLength - BATCH_HEADER_BYTES + growthBytes + (batch.isPlain ? 2 * batch.count : 0);
    if (isRetainedWhole && BATCH_HEADER_BYTES + wholeBytes <= this.#blockBytesTarget / 2) {
      this.#take(stream, batch, batch.baseOffset, batch.endOffset, wholeBytes);
      return;
    }
    const cursor = new RecordCursor(batch);
    while (cursor.next() && cursor.offset < retained.end) {
      if (cursor.offset < retained.start) continue;
      const recordBytes = cursor.storedBytes + growthBytes + (batch.isPlain ? 2 : 0);
      this.#take(stream, batch, cursor.offset, cursor.offset + 1, recordBytes);
      growthBytes = 0;
    }
  }

  finishStream(): void {
    const stream = this.#openStream();
    this.#writePending(stream);
    this.#stream = null;
    if (stream.tail === null) return;
    const object = this.#openObject();
    const { states } = object;
    const stateBytes = this.#state.length + DIRECTORY_ENTRY_BYTES;
    if (states.blockBytes > 0 && states.blockBytes + stateBytes > this.#blockBytesTarget) states.endBlock();
    states.startPart(stream.streamId, 0);
    states.out.bytes(this.#state.written());
    const { nextOffset } = stream.tail;
    const { last } = object;
    const lastOffset = last?.streamId === stream.streamId ? Math.max(last.offset, nextOffset - 1) : nextOffset;
    object.extendRange(stream.streamId, nextOffset, lastOffset);
  }

  /** Completes the last object. The writer must not be used afterwards. */
  finish(): void {
    assert(this.#stream === null, "the last stream is finished");
    if (this.#object !== null) this.#finishObject(this.#object);
  }

  /** True if `takeFinished` would return an object. */
  get hasFinished(): boolean {
    return this.#finished.length > 0;
  }

  /** Returns the next completed object, or null if there is none. */
  takeFinished(): DataObjectDraft | null {
    const draft = this.#finished.shift() ?? null;
    if (draft === null && this.#object !== null) this.#preallocate(this.#object);
    return draft;
  }

  /** Writes the batch as it is. */
  #copy(stream: OpenStream, batch: RecordBatchView): void {
    this.#writePending(stream);
    const object = this.#makeRoom(stream, batch.byteLength, BLOCK_FRAMING_BYTES);
    object.records.startPart(stream.streamId, batch.baseOffset);
    object.out.bytes(batch.bytes.subarray(batch.start, batch.end));
    object.version = Math.max(object.version, objectVersionOf(batch));
    object.recordCount += batch.count;
    object.extendRange(stream.streamId, batch.baseOffset, batch.endOffset - 1);
  }

  /** Starts a new block or object unless `bytes` fit. They need `partBytes` more if no records are pending. Returns the open object. */
  #makeRoom(stream: OpenStream, bytes: number, partBytes: number): ObjectInProgress {
    const object = this.#openObject();
    const blockBytes = object.records.blockBytes + this.#pendingBytes;
    if (blockBytes > 0) {
      if (blockBytes + bytes + (this.#pending.length === 0 ? partBytes : 0) <= this.#blockBytesTarget) return object;
      this.#writePending(stream);
      object.records.endBlock();
    }
    const beyondBlock = Math.max(0, bytes + partBytes - this.#blockBytesTarget);
    if (!object.isEmpty && this.#bytesBound(object) + beyondBlock > this.#objectBytesTarget) this.#finishObject(object);
    return this.#openObject();
  }

  /** Appends records to the pending ones. */
  #take(stream: OpenStream, batch: RecordBatchView, from: number, to: number, bytes: number): void {
    if (from !== this.#pendingTo || batch.timeFlags !== this.#pending[0]?.timeFlags) this.#writePending(stream);
    const partBytes = BATCH_HEADER_BYTES + BLOCK_FRAMING_BYTES + (batch.timeFlags === 0 ? 0 : TIME_PREFIX_BYTES);
    this.#makeRoom(stream, bytes, partBytes);
    if (this.#pending.length === 0) {
      this.#pendingFrom = from;
      this.#pendingBytes = partBytes;
    }
    if (this.#pending.at(-1) !== batch) this.#pending.push(batch);
    this.#pendingTo = to;
    this.#pendingBytes += bytes;
  }

  /** Writes the pending records as one batch to the open block. */
  #writePending(stream: OpenStream): void {
    if (this.#pending.length === 0) return;
    const object = this.#openObject();
    object.records.startPart(stream.streamId, this.#pendingFrom);
    mergeRecordBatches(object.out, this.#pending, this.#pendingFrom, this.#pendingTo);
    for (const batch of this.#pending) object.version = Math.max(object.version, objectVersionOf(batch));
    object.recordCount += this.#pendingTo - this.#pendingFrom;
    object.extendRange(stream.streamId, this.#pendingFrom, this.#pendingTo - 1);
    this.#pending = [];
    this.#pendingBytes = 0;
  }

  #finishObject(object: ObjectInProgress): void {
    const { out, records, states, first, last } = object;
    assert(first !== null && last !== null, "an object holds a stream");
    records.endBlock();
    states.endBlock();
    const statesStart = out.length;
    out.bytes(states.out.written());
    const recordLeaves = this.#writeLeaves(out, records.entries);
    const stateLeaves = this.#writeLeaves(
      out,
      states.entries.map((entry) => ({ ...entry, position: entry.position + statesStart })),
    );
    const filterPosition = out.length;
    if (this.#level === 0) BloomFilter.of(object.streamIds).encode(out);
    const filterLength = out.length - filterPosition;
    for (const leaf of recordLeaves) encodeIndexEntry(out, leaf);
    for (const leaf of stateLeaves) encodeIndexEntry(out, leaf);
    const topLength = out.length - filterPosition - filterLength;
    assert(topLength <= INDEX_TOP_BYTES_MAX, "the top index is within its limit");
    this.#finished.push(
      new DataObjectDraft(out, {
        level: this.#level,
        streamCount: object.streamIds.length,
        recordCount: object.recordCount,
        first,
        last,
        recordLeafCount: recordLeaves.length,
        stateLeafCount: stateLeaves.length,
        filterPosition,
        filterLength,
        topLength,
        headChecksum: checksum64(out.buffer.subarray(filterPosition, out.length)),
        clusterId: this.#clusterId,
        version: object.version,
      }),
    );
    this.#bytesExpected = Math.max(0, this.#bytesExpected - out.length);
    this.#object = null;
  }

  /** Writes index entries in leaves and returns one entry for each leaf. */
  #writeLeaves(out: ByteWriter, entries: readonly IndexEntry[]): IndexEntry[] {
    const entriesPerLeaf = Math.floor(this.#leafBytes / INDEX_ENTRY_BYTES);
    const leaves: IndexEntry[] = [];
    for (let from = 0; from < entries.length; from += entriesPerLeaf) {
      const position = out.length;
      const [first] = entries.slice(from, from + 1);
      assert(first !== undefined, "a leaf has an entry");
      for (const entry of entries.slice(from, from + entriesPerLeaf)) encodeIndexEntry(out, entry);
      const length = out.length - position;
      const checksum = checksum64(out.buffer.subarray(position, out.length));
      leaves.push({ streamId: first.streamId, offset: first.offset, position, length, checksum });
    }
    return leaves;
  }

  /** Upper bound of the object's length, including the open stream's tail state. */
  #bytesBound(object: ObjectInProgress): number {
    const streamBytes = this.#state.length + DIRECTORY_ENTRY_BYTES * 2 + PART_COUNT_BYTES + 2 * INDEX_ENTRY_BYTES + FILTER_BYTES_PER_STREAM;
    return object.bytesBound(this.#blockBytesTarget) + streamBytes + this.#clusterId.length * 3;
  }

  #openObject(): ObjectInProgress {
    if (this.#object !== null) return this.#object;
    this.#object = new ObjectInProgress(new ByteWriter());
    // Otherwise wait until the caller is done with the finished objects, so that one buffer can serve them all.
    if (!this.hasFinished) this.#preallocate(this.#object);
    return this.#object;
  }

  #preallocate({ out }: ObjectInProgress): void {
    const bytes = Math.min(Math.ceil(this.#bytesExpected * INDEX_ALLOWANCE), this.#objectBytesTarget) + OBJECT_FIXED_BYTES;
    if (out.buffer.length < bytes) out.moveTo(this.#allocate(bytes));
  }

  #openStream(): OpenStream {
    assert(this.#stream !== null, "a stream is open");
    return this.#stream;
  }
}
