/**
 * Builds data objects from the records and tail states of streams, given in ascending order of ids:
 *
 *     for each stream: startStream (or startPart), add for each of its batches in order, finishStream
 *     finish
 *
 * After each of these calls, if `needsDrain` is set, and after `finish`, the caller awaits `compress`. Then `takeFinished` returns the
 * completed objects until it returns null. The writer thus holds one object at a time, and the caller may pause between any two calls.
 *
 * Invariants:
 * - The objects cover disjoint, ascending ranges of record positions. A stream may span objects; its tail state, if given,
 *   goes into the object with its last records.
 * - The range of an object with a tail state extends at least to the last record that the state covers, wherever that
 *   record is stored. This is how readers find the newest state (`object-index.ts`).
 * - An object is at most `OBJECT_BYTES_TARGET` long, unless a single record or tail state is longer. Space for a tail
 *   state is reserved from the start of its stream. That is its stored length; the target of a block applies before compression.
 * - A block is at most `BLOCK_BYTES_TARGET` long, unless it holds a single record, wrapped or sparse batch, or tail state.
 * - The object id is assigned last, by `seal`, so no ids need to be reserved before the number of objects is known.
 */

import { OBJECT_BYTES_TARGET, OFFSET_MAX } from "../../domain/limits.ts";
import { assert } from "../../lib/assert.ts";
import { ByteWriter } from "../../lib/bytes.ts";
import { compressionOf, SMALL_BATCH_BYTES } from "../kafka-batch/wrapping.ts";
import { mergeRecordBatches } from "../records/record-batch.ts";
import { BATCH_HEADER_BYTES, type RecordBatchView, RecordCursor, TIME_PREFIX_BYTES } from "../records/record-batch-view.ts";
import type { TailState } from "../records/tail-state.ts";
import { encodeTailState } from "../records/tail-state-format.ts";
import type { BlockCompressor } from "./block-codec.ts";
import { COMPRESSION_VERSION, DIRECTORY_ENTRY_BYTES, INDEX_ENTRY_BYTES_MAX, type IndexEntry, PART_COUNT_BYTES } from "./format.ts";
import { BLOCK_BYTES_TARGET, INDEX_LEAF_BYTES } from "./limits.ts";
import { type DataObjectDraft, FILTER_BYTES_PER_STREAM, OBJECT_FIXED_BYTES, ObjectBuilder } from "./object-builder.ts";

export interface DataObjectWriterOptions {
  readonly clusterId: string;
  /** Level 0 objects come from uploads and have a Bloom filter. */
  readonly level: number;
  /** Estimated total size, used to preallocate the buffer. It does not affect the size limit of objects. */
  readonly bytesExpected: number;
  /** Returns a buffer of at least this size, with any contents. @default a new one */
  readonly allocate?: (bytes: number) => Uint8Array;
  /** Compresses the blocks. @default none are compressed */
  readonly compressor?: BlockCompressor | null;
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

/** How much a merge can lengthen a batch, by rewriting its first timestamp, or its first create time, as a delta. */
const TIMESTAMP_GROWTH_BYTES = 7;
/** Blocks of this share of an object may wait for the compressor. They count at their full size, so an object may be that much short. */
const WAITING_SHARE_MAX = 1 / 16;
/** An object ends once its records take this many times its target before compression. That bounds its index. */
const EXPANSION_MAX = 16;
/** Leaves room for directories and the index, since outgrowing a buffer doubles it. */
const INDEX_ALLOWANCE = 1.01;

/**
 * A batch of at least this share of a block is copied unchanged, if it fits into one. Merging it with its neighbours would
 * save only its header, and would have to visit each record.
 */
const COPIED_BATCH_SHARE_MIN = 1 / 16;
/** The index counts a block's offsets in a u32. This leaves room for the records that may follow a long gap. */
const BLOCK_OFFSETS_MAX = 2 ** 31;
const BLOCK_FRAMING_BYTES = DIRECTORY_ENTRY_BYTES + PART_COUNT_BYTES;

/** The cost of one record, expressed in copied bytes: in a small batch, which is merged, and in a huge one, which is split. */
const MERGED_RECORD_WORK_BYTES = 12;
const SPLIT_RECORD_WORK_BYTES = 128;

/** What `add` costs for a batch, in bytes of a work slice. Tiny records cost far more than their size suggests. */
export function workBytesOf(batch: RecordBatchView): number {
  if (batch.wrapped !== null || batch.isSparse || isCopied(batch, BLOCK_BYTES_TARGET)) return batch.byteLength;
  return batch.byteLength + batch.count * (batch.byteLength < BLOCK_BYTES_TARGET / 2 ? MERGED_RECORD_WORK_BYTES : SPLIT_RECORD_WORK_BYTES);
}

function isCopied({ byteLength }: RecordBatchView, blockBytes: number): boolean {
  return (
    byteLength >= Math.max(blockBytes * COPIED_BATCH_SHARE_MIN, 8 * BATCH_HEADER_BYTES) && byteLength + BLOCK_FRAMING_BYTES <= blockBytes
  );
}

function objectVersionOf({ timeFlags, mayHaveReferences, wrapped, isSparse }: RecordBatchView): number {
  if (wrapped !== null || isSparse) return COMPRESSION_VERSION;
  return timeFlags !== 0 ? 3 : mayHaveReferences ? 2 : 1;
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
  readonly #compressor: BlockCompressor | null;
  #bytesExpected: number;
  #object: ObjectBuilder | null = null;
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
  readonly #finished: ObjectBuilder[] = [];

  constructor(options: DataObjectWriterOptions) {
    this.#clusterId = options.clusterId;
    this.#level = options.level;
    this.#allocate = options.allocate ?? ((bytes) => new Uint8Array(bytes));
    this.#compressor = options.compressor ?? null;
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
    // A wrapped or sparse batch is never cut, so it stays whole until none of its offsets is retained.
    if (batch.wrapped !== null || batch.isSparse || (isRetainedWhole && isCopied(batch, this.#blockBytesTarget))) {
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

  /** True if all records of a block of consecutive ones are retained, and it is too full to gain from being joined with its neighbours. */
  acceptsBlock({ offset, recordCount, logicalLength }: IndexEntry): boolean {
    const { retained } = this.#openStream();
    return offset >= retained.start && offset + recordCount <= retained.end && logicalLength >= this.#blockBytesTarget / 2;
  }

  /** Adds a block of another object as it is stored there. It must hold only the stream's next records, without gaps. */
  addBlock(entry: IndexEntry, stored: Uint8Array): void {
    const stream = this.#openStream();
    const { streamId, offset, recordCount } = entry;
    assert(streamId === stream.streamId && offset >= stream.offset, "the blocks of a stream come in order");
    stream.offset = offset + recordCount;
    this.#writePending(stream);
    this.#object?.records.endBlock();
    const object = this.#makeRoom(stream, stored.length, 0);
    object.records.copyBlock(entry, stored);
    object.extendRange(streamId, offset, stream.offset - 1);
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

  /** False if every batch so far has been copied, so that its bytes may change even before `finishStream`. */
  get holdsBatches(): boolean {
    return this.#pending.length > 0;
  }

  /** True if an object is complete, or if many blocks wait for `compress`. */
  get needsDrain(): boolean {
    return this.#finished.length > 0 || (this.#object?.records.waitingBytes ?? 0) > this.#objectBytesTarget * WAITING_SHARE_MAX;
  }

  /** Waits until the blocks so far are compressed. The writer must not be used meanwhile. */
  async compress(): Promise<void> {
    for (const { records } of this.#finished) await records.compress();
    await this.#object?.records.compress();
  }

  /** Returns the next completed object, or null if there is none. */
  takeFinished(): DataObjectDraft | null {
    const draft = this.#finished.shift()?.build(this.#clusterId, this.#level, this.#leafBytes) ?? null;
    if (draft !== null) this.#bytesExpected = Math.max(0, this.#bytesExpected - draft.byteLength);
    else if (this.#object !== null) this.#preallocate(this.#object);
    return draft;
  }

  /** Writes the batch as it is. */
  #copy(stream: OpenStream, batch: RecordBatchView): void {
    this.#writePending(stream);
    if ((this.#object?.records.blockOffsetCount ?? 0) + batch.count > BLOCK_OFFSETS_MAX) this.#object?.records.endBlock();
    const object = this.#makeRoom(stream, batch.byteLength, BLOCK_FRAMING_BYTES);
    object.records.startPart(stream.streamId, batch.baseOffset);
    object.out.bytes(batch.bytes.subarray(batch.start, batch.end));
    object.version = Math.max(object.version, objectVersionOf(batch));
    object.records.noteRecords(batch.count);
    // Small batches repeat each other, so their block shrinks even if each of them is compressed.
    if (batch.wrapped !== null && batch.byteLength >= SMALL_BATCH_BYTES)
      object.records.noteWrapped(batch.byteLength, compressionOf(batch) !== "none");
    object.extendRange(stream.streamId, batch.baseOffset, batch.endOffset - 1);
  }

  /** Starts a new block or object unless `bytes` fit. They need `partBytes` more if no records are pending. Returns the open object. */
  #makeRoom(stream: OpenStream, bytes: number, partBytes: number): ObjectBuilder {
    const object = this.#openObject();
    const blockBytes = object.records.blockBytes + this.#pendingBytes;
    if (blockBytes > 0) {
      if (blockBytes + bytes + (this.#pending.length === 0 ? partBytes : 0) <= this.#blockBytesTarget) return object;
      this.#writePending(stream);
      object.records.endBlock();
    }
    const beyondBlock = Math.max(0, bytes + partBytes - this.#blockBytesTarget);
    const isFull =
      this.#bytesBound(object) + beyondBlock > this.#objectBytesTarget ||
      object.records.logicalBytes > this.#objectBytesTarget * EXPANSION_MAX;
    if (isFull && !object.isEmpty) this.#finishObject(object);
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
    object.records.noteRecords(this.#pendingTo - this.#pendingFrom);
    object.extendRange(stream.streamId, this.#pendingFrom, this.#pendingTo - 1);
    this.#pending = [];
    this.#pendingBytes = 0;
  }

  #finishObject(object: ObjectBuilder): void {
    object.records.endBlock();
    object.states.endBlock();
    this.#finished.push(object);
    this.#object = null;
  }

  /** Upper bound of the object's length, including the open stream's tail state. */
  #bytesBound(object: ObjectBuilder): number {
    const streamBytes =
      this.#state.length + DIRECTORY_ENTRY_BYTES * 2 + PART_COUNT_BYTES + 2 * INDEX_ENTRY_BYTES_MAX + FILTER_BYTES_PER_STREAM;
    return object.bytesBound(this.#blockBytesTarget) + streamBytes + this.#clusterId.length * 3;
  }

  #openObject(): ObjectBuilder {
    if (this.#object !== null) return this.#object;
    this.#object = new ObjectBuilder(this.#compressor);
    // Otherwise wait until the caller is done with the finished objects, so that one buffer can serve them all.
    if (this.#finished.length === 0) this.#preallocate(this.#object);
    return this.#object;
  }

  #preallocate({ out }: ObjectBuilder): void {
    // The estimate may count compressed inputs, whose blocks wait at their full size.
    const waitingBytes = this.#compressor === null ? 0 : Math.min(this.#bytesExpected, this.#objectBytesTarget * WAITING_SHARE_MAX);
    const bytes = Math.min(Math.ceil(this.#bytesExpected * INDEX_ALLOWANCE + waitingBytes), this.#objectBytesTarget) + OBJECT_FIXED_BYTES;
    if (out.buffer.length < bytes) out.moveTo(this.#allocate(bytes));
  }

  #openStream(): OpenStream {
    assert(this.#stream !== null, "a stream is open");
    return this.#stream;
  }
}
