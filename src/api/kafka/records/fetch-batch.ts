/**
 * Encodes stored records as one uncompressed Kafka batch, straight from their stored bytes. A first pass measures the records, so
 * that the second writes them into a buffer of the exact size.
 */

import {
  APPEND_TIME_FLAG,
  ATTRIBUTES_AT,
  BASE_TIMESTAMP_AT,
  CONTROL_FLAG,
  COUNT_AT,
  CRC_AT,
  LAST_OFFSET_DELTA_AT,
  LEADER_EPOCH_AT,
  LENGTH_AT,
  MAGIC,
  MAGIC_AT,
  MAX_TIMESTAMP_AT,
  NO_TIMESTAMP,
  PRODUCER_ID_AT,
  RECORDS_AT,
  TRANSACTIONAL_FLAG,
} from "../../../engine/kafka-batch/batch-format.ts";
import type { PageSlice } from "../../../engine/read/page-builder.ts";
import { REFERENCE_MARK, type RecordCursor, readU32, readU64 } from "../../../engine/records/record-batch-view.ts";
import { assert } from "../../../lib/assert.ts";
import type { Loan } from "../../../lib/buffer-pool.ts";
import { ByteReader, EMPTY_BYTES } from "../../../lib/bytes.ts";
import { crc32c } from "../../../lib/encoding/crc32c.ts";

export interface FetchBatchOptions {
  /** @default -1, which means unknown */
  readonly leaderEpoch?: number;
  /** Records that would exceed it are left out, except for the first. @default no limit */
  readonly bytesMax?: number;
  /** Where the gap after the last slice ends. The batch covers it, so that consumers move past it. @default no gap follows */
  readonly endOffset?: number | undefined;
  /** Sets the timestamp type `LogAppendTime`, with which consumers give every record the highest timestamp. @default false */
  readonly isAppendTime?: boolean;
  /** Provides the memory of the batch. @default it is new */
  readonly loan?: Loan | undefined;
}

/** Offsets within a batch are 32-bit deltas. */
const OFFSET_DELTA_MAX = 2 ** 31 - 1;

/** Up to this length, a loop is faster than creating a view to copy from. */
const SHORT_COPY_BYTES = 48;

/**
 * The slices must be consecutive, like those of a page. Returns no bytes if there are none. The batch names no producer, and ends
 * early if its records lie too far apart.
 */
export function encodeFetchBatch(
  slices: readonly PageSlice[],
  { leaderEpoch = -1, bytesMax = Infinity, endOffset, isAppendTime = false, loan }: FetchBatchOptions = {},
): Uint8Array {
  const [first] = slices;
  if (first === undefined) return EMPTY_BYTES;
  const countMax = slices.reduce((sum, { batch, from, to }) => sum + Math.min(to - from, batch.recordCount), 0);
  const encoder = new BatchEncoder(first.from, countMax);
  let end = endOffset ?? (slices.at(-1) ?? first).to;
  const parts: MeasuredSlice[] = [];
  for (const slice of slices) {
    const part = encoder.measure(slice, bytesMax);
    if (part.to > part.from) parts.push(part);
    if (part.next === null) continue;
    end = part.next;
    break;
  }
  encoder.startWriting(loan);
  for (const part of parts) encoder.write(part);
  return encoder.finish(end, leaderEpoch, isAppendTime ? APPEND_TIME_FLAG : 0);
}

/** A record of 16 bytes. Its key has version 0 and the type "commit", and its value has version 0 and coordinator epoch 0. */
const COMMIT_RECORD = Uint8Array.of(32, 0, 0, 0, 8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 0, 0, 0);
export const CONTROL_BATCH_BYTES = RECORDS_AT + COMMIT_RECORD.length;

/**
 * A control batch at the last offset of a gap, which moves a consumer to `endOffset`. It is a commit, because clients look an abort up
 * in the response's list of aborted transactions. A batch without records would not do: librdkafka takes it for a truncated one.
 */
export function encodeControlBatch(endOffset: number): Uint8Array {
  const encoder = new BatchEncoder(endOffset - 1, 0);
  encoder.writeOnly(COMMIT_RECORD);
  return encoder.finish(endOffset, -1, TRANSACTIONAL_FLAG | CONTROL_FLAG);
}

/** The first offset after an encoded batch. */
export function endOffsetOf(batch: Uint8Array): number {
  return readU64(batch, 0) + readU32(batch, LAST_OFFSET_DELTA_AT) + 1;
}

interface MeasuredSlice extends PageSlice {
  /** The offset of the first record that was left out, or null if all fit. */
  readonly next: number | null;
  readonly bodyBytes: number;
  /** Where its records end in the output. */
  readonly end: number;
}

class BatchEncoder {
  /** The length of each record, without the varint that holds it. */
  readonly #lengths: Int32Array;
  #index = 0;
  #baseTimestampMs = NO_TIMESTAMP;
  #maxTimestampMs = -Infinity;
  #size = RECORDS_AT;
  #out: Uint8Array = EMPTY_BYTES;
  #at = RECORDS_AT;

  constructor(
    private readonly baseOffset: number,
    countMax: number,
  ) {
    this.#lengths = new Int32Array(countMax);
  }

  /** Returns the part of the slice that fits. */
  measure({ batch, from, to }: PageSlice, bytesMax: number): MeasuredSlice {
    const cursor = batch.cursorAt(from);
    const extras = batch.isPlain ? null : new ByteReader(batch.bytes);
    const { bodyStart } = cursor;
    let measuredTo = from;
    // sarama reads a negative base as the year 1, which would spoil the timestamps of all the records that follow.
    if (this.#index === 0) this.#baseTimestampMs = Math.max(0, cursor.createTimeMs);
    do {
      const timestampMs = cursor.createTimeMs;
      const offsetDelta = cursor.offset - this.baseOffset;
      const deltaBytes = varintBytes(timestampMs - this.#baseTimestampMs) + varintBytes(offsetDelta);
      // A null key and a count of zero headers take one byte each.
      const length = 1 + deltaBytes + fieldBytes(cursor.bodyLength) + (extras === null ? 2 : measureExtras(extras, cursor));
      const size = this.#size + fieldBytes(length);
      if ((size > bytesMax && this.#index > 0) || offsetDelta > OFFSET_DELTA_MAX)
        return { batch, from, to: measuredTo, next: cursor.offset, bodyBytes: cursor.bodyStart - bodyStart, end: this.#size };
      if (timestampMs > this.#maxTimestampMs) this.#maxTimestampMs = timestampMs;
      this.#lengths[this.#index++] = length;
      this.#size = size;
      measuredTo = cursor.offset + 1;
    } while (cursor.offset + 1 < to && cursor.next());
    return { batch, from, to, next: null, bodyBytes: cursor.bodyStart + Math.max(0, cursor.bodyLength) - bodyStart, end: this.#size };
  }

  /** Makes an encoded record without a timestamp the batch's only one. */
  writeOnly(record: Uint8Array): void {
    this.#at += record.length;
    this.#out = new Uint8Array(this.#at);
    this.#out.set(record, RECORDS_AT);
    this.#index = 1;
    this.#maxTimestampMs = NO_TIMESTAMP;
  }

  startWriting(loan?: Loan): void {
    this.#index = 0;
    this.#out = loan?.take(this.#size) ?? Bun.allocUnsafe(this.#size);
  }

  /**
   * The slice's bodies are first copied to the end of its output, and then moved into place one by one, which needs no view per
   * record. Writing never overtakes a body that is still to be moved, because the remaining output includes that body.
   */
  write({ batch, from, to, bodyBytes, end }: MeasuredSlice): void {
    const out = this.#out;
    const cursor = batch.cursorAt(from);
    const extras = batch.isPlain ? null : new ByteReader(batch.bytes);
    let staged = end - bodyBytes;
    out.set(batch.bytes.subarray(cursor.bodyStart, cursor.bodyStart + bodyBytes), staged);
    do {
      this.#varint(this.#lengths[this.#index++] ?? 0);
      out[this.#at++] = 0;
      this.#varint(cursor.createTimeMs - this.#baseTimestampMs);
      this.#varint(cursor.offset - this.baseOffset);
      if (extras === null) {
        this.#varint(-1);
      } else {
        extras.at = cursor.extrasStart;
        this.#copyField(extras, extras.varint() - 1);
      }
      const { bodyLength } = cursor;
      this.#varint(bodyLength);
      if (bodyLength > 0) {
        out.copyWithin(this.#at, staged, staged + bodyLength);
        this.#at += bodyLength;
        staged += bodyLength;
      }
      if (extras === null) this.#varint(0);
      else this.#copyHeaders(extras, readHeaderCount(extras, cursor));
    } while (cursor.offset + 1 < to && cursor.next());
  }

  finish(endOffset: number, leaderEpoch: number, attributes: number): Uint8Array {
    const out = this.#out;
    assert(this.#at === out.length, "the records fill the batch");
    const header = new DataView(out.buffer, out.byteOffset, RECORDS_AT);
    header.setBigInt64(0, BigInt(this.baseOffset));
    header.setInt32(LENGTH_AT, out.length - LEADER_EPOCH_AT);
    header.setInt32(LEADER_EPOCH_AT, leaderEpoch);
    header.setInt8(MAGIC_AT, MAGIC);
    header.setInt16(ATTRIBUTES_AT, attributes);
    header.setInt32(LAST_OFFSET_DELTA_AT, Math.min(endOffset - 1 - this.baseOffset, OFFSET_DELTA_MAX));
    header.setBigInt64(BASE_TIMESTAMP_AT, BigInt(this.#baseTimestampMs));
    header.setBigInt64(MAX_TIMESTAMP_AT, BigInt(this.#maxTimestampMs));
    // The producer's id, epoch and sequence are all -1.
    out.fill(0xff, PRODUCER_ID_AT, COUNT_AT);
    header.setInt32(COUNT_AT, this.#index);
    header.setUint32(CRC_AT, crc32c(out.subarray(ATTRIBUTES_AT)));
    return out;
  }

  #copyHeaders(extras: ByteReader, count: number): void {
    this.#varint(count);
    for (let i = 0; i < count; i++) {
      this.#copyField(extras, extras.varint());
      this.#copyField(extras, extras.varint() - 1);
    }
  }

  /** A length of -1 means null. */
  #copyField(source: ByteReader, length: number): void {
    this.#varint(length);
    if (length <= 0) return;
    const out = this.#out;
    const to = this.#at;
    const { buffer, at } = source;
    if (length > SHORT_COPY_BYTES) out.set(buffer.subarray(at, at + length), to);
    else for (let i = 0; i < length; i++) out[to + i] = buffer[at + i] ?? 0;
    source.at += length;
    this.#at += length;
  }

  #varint(value: number): void {
    const out = this.#out;
    let rest = zigzag(value);
    for (; rest > 0x7fffffff; rest = Math.floor(rest / 0x80)) out[this.#at++] = (rest % 0x80) | 0x80;
    let low = rest | 0;
    for (; low >= 0x80; low >>= 7) out[this.#at++] = low | 0x80;
    out[this.#at++] = low;
  }
}

/** The size of the current record's key and headers in Kafka's format. The cursor has already checked their bounds. */
function measureExtras(extras: ByteReader, cursor: RecordCursor): number {
  extras.at = cursor.extrasStart;
  let size = skipField(extras, extras.varint() - 1);
  const count = readHeaderCount(extras, cursor);
  for (let i = 0; i < count; i++) {
    size += skipField(extras, extras.varint());
    size += skipField(extras, extras.varint() - 1);
  }
  return size + varintBytes(count);
}

function skipField(extras: ByteReader, length: number): number {
  extras.at += Math.max(0, length);
  return fieldBytes(length);
}

function readHeaderCount(extras: ByteReader, cursor: RecordCursor): number {
  return extras.varint() - (cursor.isReference ? REFERENCE_MARK : 0);
}

/** The size of a field with its length, which is -1 for null. */
function fieldBytes(length: number): number {
  return varintBytes(length) + Math.max(0, length);
}

function varintBytes(value: number): number {
  const encoded = zigzag(value);
  if (encoded < 0x80) return 1;
  let size = 2;
  for (let limit = 0x4000; encoded >= limit; limit *= 0x80) size++;
  return size;
}

function zigzag(value: number): number {
  return value < 0 ? -2 * value - 1 : 2 * value;
}
