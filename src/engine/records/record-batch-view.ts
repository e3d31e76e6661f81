/**
 * A zero-copy view of a record batch: consecutive records of one stream. WAL entries and data object blocks store batches
 * in the same layout. `record-batch.ts` writes it.
 *
 *     at  0  u32  byte length of the whole batch, this field included
 *     at  4  u8   flags: bit 0 = plain (no keys, no headers, no null bodies), bit 1 = may have payload references,
 *                 bit 2 = has a running maximum, bit 3 = has create times (only with bit 2),
 *                 bit 4 = sparse, bit 5 = wrapped (only with bits 2 and 3, and no other)
 *     at  5  u64  base offset: the first offset
 *     at 13  u32  count of offsets, at least 1. Each has a record, unless the batch is sparse.
 *     at 17  u64  timestamp of the first record, ms since 1970
 *     at 25  u32  byte length of the meta section
 *     at 29       meta section. It starts with:
 *                   varint  if bit 4: the count of records, which may be 0
 *                   varint  if bit 2: the highest create time of the stream's earlier records, at least 0
 *                   signed  if bit 3: the create time of the first record (signed: zigzag varint)
 *                 and has one item per record:
 *                   varint  if bit 4: the count of offsets without a record just before this one
 *                   varint  timestamp delta from the previous record (0 for the first)
 *                   varint  body length + 1; 0 = null
 *                   signed  if bit 3: create time delta from the previous record (0 for the first)
 *                   and, unless the batch is plain:
 *                   varint  key length + 1; 0 = null; then the key
 *                   varint  count of headers, plus 512 if the record is a payload reference (only with bit 1)
 *                           each header: varint name length, name (UTF-8), varint value length + 1 (0 = null), value
 *     then        the bodies, concatenated, to the end of the batch
 *
 * A record's create time is the event time that its sender gave it, and otherwise its append time. Without bit 2, no earlier
 * record has a create time above the batch's first timestamp. So the running maximum of create times is known at every record.
 *
 * A sparse batch states that some of its offsets have no record, so a gap is never mistaken for a lost object. In a WAL, such a
 * batch has no records at all. `sparse-batch-writer.ts` writes them.
 *
 * A wrapped batch holds a Kafka record batch, compressed or not, in place of the bodies. Its records share one timestamp, and have no
 * items in the meta section, so only `kafka-batch/wrapping.ts` can read them. The meta section is:
 *
 *                   varint  the highest create time of the stream's earlier records, at least 0
 *                   signed  the highest create time of its own records
 *                   varint  their key, body and header bytes
 *                   varint  their byte length in Kafka's format, after decompression
 *
 * Invariants: whatever the bytes are, a view never reads outside its batch, and iteration ends because each record takes
 * at least two bytes of the meta section. Malformed bytes throw `corrupt`; the enclosing checksum detects other corruption.
 *
 * Returned values share memory with the source bytes and keep them alive. Copy anything that you retain.
 */

import { OFFSET_MAX } from "../../domain/limits.ts";
import { assert } from "../../lib/assert.ts";
import { ByteReader, decodeUtf8 } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import type { RecordHeader, StoredRecord } from "./record.ts";

export const BATCH_HEADER_BYTES = 29;
export const BATCH_META_LENGTH_AT = 25;
export const BATCH_FLAG_PLAIN = 1;
/** Never set together with `BATCH_FLAG_PLAIN`. */
export const BATCH_FLAG_REFERENCES = 2;
export const BATCH_FLAG_RUNNING_MAX = 4;
/** Only set together with `BATCH_FLAG_RUNNING_MAX`. */
export const BATCH_FLAG_CREATE_TIMES = 8;
export const BATCH_FLAG_SPARSE = 16;
export const BATCH_TIME_FLAGS = BATCH_FLAG_RUNNING_MAX | BATCH_FLAG_CREATE_TIMES;
export const BATCH_FLAGS_WRAPPED = 32 | BATCH_TIME_FLAGS;
/** The most that the running maximum and the first create time take at the start of a meta section. */
export const TIME_PREFIX_BYTES = 16;
/** Added to the header count of a payload reference. No version has ever stored a record with this many headers. */
export const REFERENCE_MARK = 512;
/** Minimum size of one record in the meta section. */
const META_BYTES_MIN = 2;

/** The records of a batch that fit into a page. */
export interface PageFit {
  /** The records that fit lie in `[firstOffset, endOffset)`, and include both ends. The range is empty if none fits. */
  readonly firstOffset: number;
  readonly endOffset: number;
  /** The offset of the first record that does not fit, or the end of the range if all do. */
  readonly nextOffset: number;
  readonly recordCount: number;
  /** Key, body and header bytes of the records that fit. */
  readonly sizeBytes: number;
  /** Their framing overhead in the batch: at least two bytes per record and per header. */
  readonly framingBytes: number;
}

/** The times that never decrease within a stream. */
export type RecordTimes = Pick<RecordCursor, "timestampMs" | "maxCreateTimeMs">;

/** What is known of the records of a wrapped batch without decoding them. */
export interface WrappedSummary {
  readonly earlierMaxCreateTimeMs: number;
  readonly maxCreateTimeMs: number;
  /** Key, body and header bytes. */
  readonly sizeBytes: number;
  readonly decompressedBytes: number;
}

export class RecordBatchView {
  /** The first offset. */
  readonly baseOffset: number;
  /** Number of offsets, at least 1. */
  readonly count: number;
  /** Number of records. Equal to `count` unless the batch is sparse. */
  readonly recordCount: number;
  readonly isSparse: boolean;
  /** Bytes of the whole batch. */
  readonly byteLength: number;
  /** Timestamp of the first record, the lowest in the batch. */
  readonly baseTimestampMs: number;
  /** No keys, no headers, no null bodies. */
  readonly isPlain: boolean;
  /** False only if no record is a payload reference. */
  readonly mayHaveReferences: boolean;
  /** Those of `BATCH_TIME_FLAGS` that are set. Only batches that agree in them can be merged. */
  readonly timeFlags: number;
  /** Position of the meta section in `bytes`. */
  readonly metaStart: number;
  /** Position of the first body in `bytes`; the bodies reach to the end of the batch. */
  readonly bodiesStart: number;
  /** Null unless the batch is wrapped. Then it has no cursor, and none of the methods that read records may be called. */
  readonly wrapped: WrappedSummary | null;

  /** Throws `corrupt` unless a complete batch begins at `start`. */
  constructor(
    readonly bytes: Uint8Array,
    /** Position of the batch in `bytes`. */
    readonly start = 0,
  ) {
    if (bytes.length - start < BATCH_HEADER_BYTES) throw corrupt(start, "its header is truncated");
    const flags = bytes[start + 4] ?? 0;
    const metaBytes = readU32(bytes, start + BATCH_META_LENGTH_AT);
    this.byteLength = readU32(bytes, start);
    this.baseOffset = readU64(bytes, start + 5);
    this.count = readU32(bytes, start + 13);
    this.baseTimestampMs = readU64(bytes, start + 17);
    this.isPlain = (flags & BATCH_FLAG_PLAIN) !== 0;
    this.mayHaveReferences = (flags & BATCH_FLAG_REFERENCES) !== 0;
    this.timeFlags = flags & BATCH_TIME_FLAGS;
    this.metaStart = start + BATCH_HEADER_BYTES;
    this.bodiesStart = this.metaStart + metaBytes;
    const isWrapped = flags === BATCH_FLAGS_WRAPPED;
    this.isSparse = (flags & BATCH_FLAG_SPARSE) !== 0;
    const otherFlags = flags & ~(BATCH_TIME_FLAGS | BATCH_FLAG_SPARSE);
    if (!isWrapped && (otherFlags > BATCH_FLAG_REFERENCES || this.timeFlags === BATCH_FLAG_CREATE_TIMES)) {
      throw corrupt(start, `its flags are ${flags}`);
    }
    if (this.byteLength > bytes.length - start) throw corrupt(start, "it extends past the end of the buffer");
    if (this.byteLength < BATCH_HEADER_BYTES + metaBytes) throw corrupt(start, "its meta section is longer than the batch");
    this.recordCount = this.isSparse ? new ByteReader(bytes, this.metaStart, this.bodiesStart, "a sparse batch").varint() : this.count;
    if (this.count < Math.max(1, this.recordCount) || (!isWrapped && metaBytes < this.recordCount * META_BYTES_MIN))
      throw corrupt(start, "its count does not fit its meta section");
    if (this.baseOffset + this.count > OFFSET_MAX) throw corrupt(start, "its offsets are beyond 2^53");
    if (this.baseTimestampMs > Number.MAX_SAFE_INTEGER) throw corrupt(start, "its timestamp is beyond 2^53");
    this.wrapped = isWrapped ? readSummary(new ByteReader(bytes, this.metaStart, this.bodiesStart, "a wrapped batch")) : null;
  }

  /** First offset after the batch. */
  get endOffset(): number {
    return this.baseOffset + this.count;
  }

  /** Position in `bytes` just after the batch. */
  get end(): number {
    return this.start + this.byteLength;
  }

  /** Returns a cursor positioned on the record at `offset`, which the batch must have. */
  cursorAt(offset: number): RecordCursor {
    const cursor = this.seek(offset);
    assert(cursor?.offset === offset, "the batch has a record at the offset");
    return cursor;
  }

  /** Returns a cursor positioned on the first record at or after `offset`, or null if there is none. */
  seek(offset: number): RecordCursor | null {
    const cursor = new RecordCursor(this);
    while (cursor.next()) if (cursor.offset >= offset) return cursor;
    return null;
  }

  /** Returns the times at an offset of the batch. In a gap, they are those of the previous record, or else of the batch's start. */
  timesAt(offset: number): RecordTimes {
    const cursor = new RecordCursor(this);
    let [timestampMs, maxCreateTimeMs] = [this.baseTimestampMs, cursor.earlierMaxCreateTimeMs];
    while (cursor.next() && cursor.offset <= offset) ({ timestampMs, maxCreateTimeMs } = cursor);
    return { timestampMs, maxCreateTimeMs };
  }

  record(offset: number): StoredRecord {
    return this.cursorAt(offset).record();
  }

  /** The records from `fromOffset` (clipped to the batch) to the end. */
  *records(fromOffset = this.baseOffset): Generator<StoredRecord> {
    const cursor = new RecordCursor(this);
    while (cursor.next()) if (cursor.offset >= fromOffset) yield cursor.record();
  }

  /** The bodies of `[fromOffset, toOffset)`, which must lie in the batch, as one slice; null bodies are empty in it. */
  bodies(fromOffset = this.baseOffset, toOffset = this.endOffset): Uint8Array {
    assert(fromOffset >= this.baseOffset && fromOffset <= toOffset && toOffset <= this.endOffset, "the range is in the batch");
    return this.bytes.subarray(this.bodyPosition(fromOffset), this.bodyPosition(toOffset));
  }

  /**
   * Determines which records of `[fromOffset, toOffset)` fit within `recordsMax` records, `bytesMax` bytes and `framingMax`
   * bytes of framing. The range must be in the batch. With `takesFirst`, the first record is included even if it is too
   * large.
   */
  fit(
    fromOffset: number,
    recordsMax: number,
    bytesMax: number,
    framingMax: number,
    takesFirst: boolean,
    toOffset = this.endOffset,
  ): PageFit {
    const bodyBytes = this.end - this.bodiesStart;
    const metaBytes = this.bodiesStart - this.metaStart;
    const allFit = this.count <= recordsMax && bodyBytes <= bytesMax && metaBytes <= framingMax;
    if (this.isPlain && !this.isSparse && toOffset - fromOffset === this.count && allFit) {
      const recordCount = this.count;
      return {
        firstOffset: fromOffset,
        endOffset: toOffset,
        nextOffset: toOffset,
        recordCount,
        sizeBytes: bodyBytes,
        framingBytes: metaBytes,
      };
    }
    let cursor = this.seek(fromOffset);
    const firstOffset = Math.min(cursor?.offset ?? toOffset, toOffset);
    let endOffset = firstOffset;
    let recordCount = 0;
    let sizeBytes = 0;
    let framingBytes = 0;
    while (cursor !== null && cursor.offset < toOffset && recordCount < recordsMax) {
      const isExempt = takesFirst && recordCount === 0;
      const framing = cursor.storedBytes - cursor.sizeBytes;
      if (!isExempt && (sizeBytes + cursor.sizeBytes > bytesMax || framingBytes + framing > framingMax)) break;
      sizeBytes += cursor.sizeBytes;
      framingBytes += framing;
      recordCount += 1;
      endOffset = cursor.offset + 1;
      if (!cursor.next()) cursor = null;
    }
    return { firstOffset, endOffset, nextOffset: Math.min(cursor?.offset ?? toOffset, toOffset), recordCount, sizeBytes, framingBytes };
  }

  /** Where the body of the first record at or after `offset` begins in `bytes`, or the batch's end if there is none. */
  bodyPosition(offset: number): number {
    assert(this.wrapped === null, "a batch is unwrapped before its bodies are read");
    if (offset === this.baseOffset) return this.bodiesStart;
    if (offset === this.endOffset) return this.end;
    return this.seek(offset)?.bodyStart ?? this.end;
  }
}

/** Iterates over a batch without allocating. Its fields describe the current record. */
export class RecordCursor {
  /** Offset of the current record; one below the base offset before the first `next`. */
  offset: number;
  timestampMs: number;
  /** The highest create time of the stream's records before this one. May be too low if this record's is higher. */
  earlierMaxCreateTimeMs = 0;
  /** Key, body and header bytes: what counts against a page's limit. */
  sizeBytes = 0;
  /** Position of the body in the batch's bytes. */
  bodyStart: number;
  /** -1 for a null body. */
  bodyLength = 0;
  /** Position of the key in the batch's bytes, and its length: -1 for a null key. */
  keyStart = 0;
  keyLength = -1;
  isReference = false;
  /** Where the record's meta begins, and where its key begins if the batch is not plain. */
  metaStart: number;
  extrasStart: number;
  /** Next byte of the meta section. */
  #at: number;
  #bodyEnd: number;
  #recordsLeft: number;
  readonly #hasCreateTimes: boolean;
  #createTimeMs = 0;

  constructor(readonly batch: RecordBatchView) {
    assert(batch.wrapped === null, "a batch is unwrapped before its records are read");
    this.offset = batch.baseOffset - 1;
    this.timestampMs = batch.baseTimestampMs;
    this.bodyStart = batch.bodiesStart;
    this.metaStart = batch.metaStart;
    this.extrasStart = batch.metaStart;
    this.#at = batch.metaStart;
    this.#bodyEnd = batch.bodiesStart;
    this.#hasCreateTimes = batch.timeFlags === BATCH_TIME_FLAGS;
    this.#recordsLeft = batch.isSparse ? this.#varint() : batch.count;
    if (batch.timeFlags !== 0) this.earlierMaxCreateTimeMs = this.#varint();
    if (this.#hasCreateTimes) this.#createTimeMs = this.#signedVarint();
  }

  /** The event time that its sender gave the record, or else its append time. */
  get createTimeMs(): number {
    return this.#hasCreateTimes ? this.#createTimeMs : this.timestampMs;
  }

  /** The highest create time of the stream's records up to this one, and at least 0. */
  get maxCreateTimeMs(): number {
    return Math.max(this.earlierMaxCreateTimeMs, this.createTimeMs);
  }

  /** Position after the record's meta. */
  get metaEnd(): number {
    return this.#at;
  }

  /** Bytes that the record takes in the batch. */
  get storedBytes(): number {
    return this.#at - this.metaStart + Math.max(0, this.bodyLength);
  }

  /** Advances to the next record. Returns false after the last one. */
  next(): boolean {
    const batch = this.batch;
    if (this.#recordsLeft === 0) return false;
    this.#recordsLeft -= 1;
    this.offset += 1;
    this.metaStart = this.#at;
    if (batch.isSparse) this.#skipGap();
    this.timestampMs += this.#varint();
    if (this.timestampMs > Number.MAX_SAFE_INTEGER) throw corrupt(batch.start, "a timestamp is beyond 2^53");
    this.bodyLength = this.#varint() - 1;
    if (batch.isPlain && this.bodyLength < 0) throw corrupt(batch.start, "a body of a plain batch is null");
    if (this.#hasCreateTimes) this.#nextCreateTime();
    this.bodyStart = this.#bodyEnd;
    this.sizeBytes = Math.max(0, this.bodyLength);
    this.#bodyEnd = this.bodyStart + this.sizeBytes;
    if (this.#bodyEnd > batch.end) throw corrupt(batch.start, "a body is longer than the batch");
    this.extrasStart = this.#at;
    if (!batch.isPlain) this.#skipExtras();
    return true;
  }

  body(): Uint8Array | null {
    return this.bodyLength < 0 ? null : this.batch.bytes.subarray(this.bodyStart, this.#bodyEnd);
  }

  record(): StoredRecord {
    const record = this.#recordWithoutEventTime();
    // In Kafka, a negative timestamp stands for none.
    return this.#hasCreateTimes && this.#createTimeMs >= 0 ? Object.assign(record, { eventTimeMs: this.#createTimeMs }) : record;
  }

  #recordWithoutEventTime(): StoredRecord {
    const { offset, timestampMs } = this;
    if (this.batch.isPlain) return { offset, timestampMs, key: null, headers: NO_HEADERS, body: this.body() };
    const end = this.#at;
    this.#at = this.extrasStart;
    const key = this.#nullableBytes();
    const headers: RecordHeader[] = [];
    for (let count = this.#headerCount(); count > 0; count--) {
      const name = decodeUtf8(this.#bytes(this.#varint()));
      if (name === null) throw corrupt(this.batch.start, "a header name is not UTF-8");
      headers.push({ name, value: this.#nullableBytes() });
    }
    this.#at = end;
    const record = { offset, timestampMs, key, headers, body: this.body() };
    return this.isReference ? { ...record, isReference: true } : record;
  }

  #skipGap(): void {
    this.offset += this.#varint();
    if (this.offset >= this.batch.endOffset) throw corrupt(this.batch.start, "a record lies beyond its offsets");
  }

  #nextCreateTime(): void {
    const previousMs = this.#createTimeMs;
    if (previousMs > this.earlierMaxCreateTimeMs && this.#recordsLeft + 1 < this.batch.recordCount)
      this.earlierMaxCreateTimeMs = previousMs;
    this.#createTimeMs = previousMs + this.#signedVarint();
  }

  #signedVarint(): number {
    const zigzag = this.#varint();
    if (zigzag <= 0x7fffffff) return (zigzag >>> 1) ^ -(zigzag & 1);
    return zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2;
  }

  #skipExtras(): void {
    this.keyLength = this.#varint() - 1;
    this.keyStart = this.#at;
    this.sizeBytes += this.#skip(Math.max(0, this.keyLength));
    for (let count = this.#headerCount(); count > 0; count--) {
      this.sizeBytes += this.#skip(this.#varint());
      this.sizeBytes += this.#skip(Math.max(0, this.#varint() - 1));
    }
  }

  /** Also sets `isReference`. */
  #headerCount(): number {
    const stored = this.#varint();
    this.isReference = stored >= REFERENCE_MARK && this.batch.mayHaveReferences;
    return this.isReference ? stored - REFERENCE_MARK : stored;
  }

  #skip(count: number): number {
    if (count > this.batch.bodiesStart - this.#at) throw corrupt(this.batch.start, "its meta section is truncated");
    this.#at += count;
    return count;
  }

  #bytes(count: number): Uint8Array {
    const at = this.#at;
    this.#skip(count);
    return this.batch.bytes.subarray(at, at + count);
  }

  #nullableBytes(): Uint8Array | null {
    const length = this.#varint();
    return length === 0 ? null : this.#bytes(length - 1);
  }

  /** Most have one byte. Without the loop, this is small enough to be inlined. */
  #varint(): number {
    const at = this.#at;
    const byte = this.batch.bytes[at] ?? 0x80;
    if (byte >= 0x80 || at >= this.batch.bodiesStart) return this.#longVarint();
    this.#at = at + 1;
    return byte;
  }

  #longVarint(): number {
    const { bytes, bodiesStart } = this.batch;
    let value = 0;
    let scale = 1;
    for (let i = 0; i < 8 && this.#at < bodiesStart; i++) {
      const byte = bytes[this.#at++] ?? 0;
      if (byte < 0x80) {
        value += byte * scale;
        if (value > Number.MAX_SAFE_INTEGER) break;
        return value;
      }
      value += (byte - 0x80) * scale;
      scale *= 0x80;
    }
    throw corrupt(this.batch.start, "a varint in its meta section is truncated or beyond 2^53");
  }
}

function readSummary(meta: ByteReader): WrappedSummary {
  const earlierMaxCreateTimeMs = meta.varint();
  const zigzag = meta.varint();
  const maxCreateTimeMs = zigzag % 2 === 0 ? zigzag / 2 : -(zigzag + 1) / 2;
  return { earlierMaxCreateTimeMs, maxCreateTimeMs, sizeBytes: meta.varint(), decompressedBytes: meta.varint() };
}

const NO_HEADERS: readonly RecordHeader[] = [];

function corrupt(start: number, problem: string): PicoError {
  return new PicoError("corrupt", `record batch at byte ${start}: ${problem}`, { where: `record batch at byte ${start}` });
}

/** Reads a big-endian u32. The caller must check the bounds. */
export function readU32(bytes: Uint8Array, at: number): number {
  return (((bytes[at] ?? 0) << 24) | ((bytes[at + 1] ?? 0) << 16) | ((bytes[at + 2] ?? 0) << 8) | (bytes[at + 3] ?? 0)) >>> 0;
}

/** Reads a big-endian u64. Values beyond 2^53 are inexact, so the caller must check the range. */
export function readU64(bytes: Uint8Array, at: number): number {
  return readU32(bytes, at) * 2 ** 32 + readU32(bytes, at + 4);
}
