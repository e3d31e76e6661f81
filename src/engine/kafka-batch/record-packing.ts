/** Checks the uncompressed records of a Kafka batch, and converts them to our stored form in one pass, with no object per record. */

import { BATCH_HEADERS_MAX } from "../../domain/limits.ts";
import type { Steps } from "../../lib/async/work-queue.ts";
import { ByteWriter } from "../../lib/bytes.ts";
import { BATCH_BYTES_TARGET, type CreateTimes, PackedBatch, PackedRecords, RECORD_FRAMING_BYTES } from "../records/packed-records.ts";
import { BatchError, tooLarge } from "./batch-errors.ts";
import { TIMESTAMP_MS_MAX } from "./batch-format.ts";
import { RecordScanner } from "./record-scanner.ts";

/** Records and headers together. */
const SURVEYED_FIELDS_PER_STEP = 2048;

/** Shared by all batches, because each step finishes with it before it yields. Replaced if a large key or header has grown it. */
let scratch = new ByteWriter(2 * BATCH_BYTES_TARGET);

/**
 * Overwrites `bytes`, which the result shares. Without a base timestamp, the records get no create times. Yields after each stored
 * batch but the last. Throws `BatchError`. If `isFromClient`, a subject header is renamed, because only the server may write one.
 */
export function* packRecords(bytes: Uint8Array, count: number, baseTimestampMs: number | null, isFromClient = false): Steps<PackedRecords> {
  if (baseTimestampMs !== null && Math.abs(baseTimestampMs) > TIMESTAMP_MS_MAX) throw timestampOutOfRange(baseTimestampMs);
  const packer = new BatchPacker(bytes, baseTimestampMs, isFromClient);
  const batches: PackedBatch[] = [];
  for (let left = count; left > 0; ) {
    const batch = packer.next(left);
    batches.push(batch);
    left -= batch.length;
    if (left > 0) yield;
  }
  if (!packer.isAtEnd) throw uncounted(count);
  return new PackedRecords(batches, packer.extraBytes);
}

export interface RecordsSurvey {
  readonly createTimes: CreateTimes;
  /** Key, body and header bytes. */
  readonly sizeBytes: number;
  readonly hasNullKey: boolean;
}

/** Makes the checks of `packRecords`, but changes and copies nothing. Returns null if the records are not canonical, or have a subject header. */
export function* surveyRecords(bytes: Uint8Array, count: number, baseTimestampMs: number): Steps<RecordsSurvey | null> {
  if (Math.abs(baseTimestampMs) > TIMESTAMP_MS_MAX) throw timestampOutOfRange(baseTimestampMs);
  const scanner = new RecordScanner(bytes);
  const totals: Totals = { firstDelta: 0, maxDelta: 0, sizeBytes: 0, headerCount: 0, hasNullKey: false };
  for (let done = surveySome(scanner, totals, 0, count, baseTimestampMs); done < count; ) {
    yield;
    done = surveySome(scanner, totals, done, count, baseTimestampMs);
  }
  if (scanner.at < bytes.length) throw uncounted(count);
  const createTimes = { firstMs: baseTimestampMs + totals.firstDelta, maxMs: baseTimestampMs + totals.maxDelta };
  return scanner.isCanonical && !scanner.hasSubjectHeader
    ? { createTimes, sizeBytes: totals.sizeBytes, hasNullKey: totals.hasNullKey }
    : null;
}

interface Totals {
  firstDelta: number;
  maxDelta: number;
  sizeBytes: number;
  headerCount: number;
  hasNullKey: boolean;
}

/** Checks one step's worth of the records from index `from` on, and returns the next index. */
function surveySome(scanner: RecordScanner, totals: Totals, from: number, count: number, baseTimestampMs: number): number {
  let index = from;
  for (let fields = 0; index < count && fields < SURVEYED_FIELDS_PER_STEP; index++) {
    scanner.next();
    const { timestampDelta, headerCount } = scanner;
    if (Math.abs(baseTimestampMs + timestampDelta) > TIMESTAMP_MS_MAX) throw timestampOutOfRange(baseTimestampMs + timestampDelta);
    if (index === 0) totals.firstDelta = timestampDelta;
    if (index === 0 || timestampDelta > totals.maxDelta) totals.maxDelta = timestampDelta;
    totals.sizeBytes += Math.max(0, scanner.keyLength) + Math.max(0, scanner.valueLength);
    if (scanner.keyLength < 0) totals.hasNullKey = true;
    fields += 1 + headerCount;
    if (headerCount === 0) continue;
    totals.headerCount += headerCount;
    if (totals.headerCount > BATCH_HEADERS_MAX) throw tooLarge(`${totals.headerCount} headers`, BATCH_HEADERS_MAX);
    totals.sizeBytes += scanner.measureHeaders();
  }
  return index;
}

/** Moves the values together at the start of the bytes. The writes stay behind the scanner. */
class BatchPacker {
  /** Bytes of keys, header names and header values. */
  extraBytes = 0;
  readonly #scanner: RecordScanner;
  #bodiesEnd = 0;
  #headerCount = 0;
  /** The plain form is tried until a record needs more. */
  #isPlain = true;

  constructor(
    private readonly bytes: Uint8Array,
    private readonly baseTimestampMs: number | null,
    private readonly isFromClient: boolean,
  ) {
    this.#scanner = new RecordScanner(bytes);
  }

  get isAtEnd(): boolean {
    return this.#scanner.at >= this.bytes.length;
  }

  /** Packs at least one record. */
  next(countMax: number): PackedBatch {
    const { bytes, baseTimestampMs } = this;
    const scanner = this.#scanner;
    const bodiesStart = this.#bodiesEnd;
    let count = 0;
    let firstMs = 0;
    let previousMs = 0;
    let maxMs = Number.NEGATIVE_INFINITY;
    let isPlain = this.#isPlain;
    let hasNullKey = false;
    const meta = scratch;
    meta.length = 0;
    while (count < countMax && this.#bodiesEnd - bodiesStart + meta.length + count * RECORD_FRAMING_BYTES < BATCH_BYTES_TARGET) {
      scanner.next();
      const { valueStart, valueLength } = scanner;
      if (isPlain && (scanner.keyLength >= 0 || valueLength < 0 || scanner.headerCount > 0)) {
        this.#isPlain = false;
        if (count > 0) {
          scanner.back();
          break;
        }
        isPlain = false;
      }
      const timestampMs = baseTimestampMs === null ? 0 : baseTimestampMs + scanner.timestampDelta;
      if (Math.abs(timestampMs) > TIMESTAMP_MS_MAX) throw timestampOutOfRange(timestampMs);
      if (scanner.keyLength < 0) hasNullKey = true;
      if (count === 0) firstMs = timestampMs;
      if (timestampMs > maxMs) maxMs = timestampMs;
      // The records of an append share their append time, so each delta of that is 0.
      meta.u8(0);
      meta.varint(valueLength + 1);
      if (baseTimestampMs !== null) meta.signedVarint(count === 0 ? 0 : timestampMs - previousMs);
      if (!isPlain) this.#writeExtras(meta);
      if (valueLength > 0) {
        bytes.copyWithin(this.#bodiesEnd, valueStart, valueStart + valueLength);
        this.#bodiesEnd += valueLength;
      }
      previousMs = timestampMs;
      count += 1;
    }
    if (meta.buffer.length > 2 * BATCH_BYTES_TARGET) scratch = new ByteWriter(2 * BATCH_BYTES_TARGET);
    const createTimes = baseTimestampMs === null ? null : { firstMs, maxMs };
    return new PackedBatch(count, meta.copy(), bytes.subarray(bodiesStart, this.#bodiesEnd), isPlain, createTimes, hasNullKey);
  }

  #writeExtras(meta: ByteWriter): void {
    this.#headerCount += this.#scanner.headerCount;
    if (this.#headerCount > BATCH_HEADERS_MAX) throw tooLarge(`${this.#headerCount} headers`, BATCH_HEADERS_MAX);
    this.extraBytes += this.#scanner.writeExtras(meta, this.isFromClient);
  }
}

function uncounted(count: number): BatchError {
  return new BatchError("INVALID_RECORD", `the record batch holds more than the ${count} records that it counts`);
}

function timestampOutOfRange(timestampMs: number): BatchError {
  return new BatchError("INVALID_TIMESTAMP", `the timestamp ${timestampMs} is out of range; use milliseconds since 1970`);
}
