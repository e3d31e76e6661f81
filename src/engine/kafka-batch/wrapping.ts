/** Stores a Kafka batch inside one of ours, and turns it into native batches for the readers that need records. */
import { assert } from "../../lib/assert.ts";
import { runInline, type Steps } from "../../lib/async/work-queue.ts";
import { ByteWriter } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { KIB } from "../../lib/units.ts";
import type { PackedRecords, WrappedBatch } from "../records/packed-records.ts";
import { encodePackedBatch, encodeWrappedBatch } from "../records/record-batch.ts";
import { BATCH_HEADER_BYTES, RecordBatchView, TIME_PREFIX_BYTES } from "../records/record-batch-view.ts";
import { BatchError } from "./batch-errors.ts";
import { ATTRIBUTES_AT, BASE_TIMESTAMP_AT, COMPRESSION_MASK, LEADER_EPOCH_AT, RECORDS_AT } from "./batch-format.ts";
import { COMPRESSIONS, type Compression, decompress } from "./compression.ts";
import { packRecords } from "./record-packing.ts";

/** A batch below this size has too few records for its producer to compress them well, and its headers matter. */
export const SMALL_BATCH_BYTES = 4 * KIB;

const NO_LEADER_EPOCH = -1;

/** Shared by all batches that fit, because unwrapping never yields. New memory for each would cost more than the copy. */
const scratch = new Uint8Array(128 * KIB);

/** Writes the batch with the base offset and leader epoch that consumers get. Kafka's checksum covers neither. */
export function wrapBatch(out: ByteWriter, baseOffset: number, timestampMs: number, batch: WrappedBatch, earlierMaxMs: number): void {
  encodeWrappedBatch(out, baseOffset, timestampMs, batch, earlierMaxMs);
  const start = out.length - batch.bodies.length;
  out.patchU32(start, Math.floor(baseOffset / 2 ** 32));
  out.patchU32(start + 4, baseOffset);
  out.patchU32(start + LEADER_EPOCH_AT, NO_LEADER_EPOCH);
}

/** The codec of a wrapped batch. */
export function compressionOf(batch: RecordBatchView): Compression {
  const compression = COMPRESSIONS[(batch.bytes[batch.bodiesStart + ATTRIBUTES_AT + 1] ?? 0) & COMPRESSION_MASK];
  if (compression === undefined) throw corrupt(batch, "its codec is unknown");
  return compression;
}

/** The Kafka batch inside a wrapped batch. It shares memory with it. */
export function kafkaBytesOf(batch: RecordBatchView): Uint8Array {
  return batch.bytes.subarray(batch.bodiesStart, batch.end);
}

/** Returns the batches that an append would have stored without wrapping, in one new buffer. Throws `corrupt`. */
export function unwrapBatch(batch: RecordBatchView): RecordBatchView[] {
  const { wrapped, baseTimestampMs } = batch;
  assert(wrapped !== null, "the batch is wrapped");
  const { batches, metaBytes, bodyBytes } = decodeRecords(batch, wrapped.decompressedBytes);
  const out = new ByteWriter(metaBytes + bodyBytes + batches.length * (BATCH_HEADER_BYTES + TIME_PREFIX_BYTES));
  let offset = batch.baseOffset;
  let earlierMaxMs = wrapped.earlierMaxCreateTimeMs;
  return batches.map((packed) => {
    const start = out.length;
    encodePackedBatch(out, offset, baseTimestampMs, packed, earlierMaxMs);
    offset += packed.length;
    earlierMaxMs = Math.max(earlierMaxMs, packed.createTimes?.maxMs ?? 0);
    return new RecordBatchView(out.buffer, start);
  });
}

function decodeRecords(batch: RecordBatchView, decompressedBytes: number): PackedRecords {
  const bytes = kafkaBytesOf(batch);
  if (bytes.length <= RECORDS_AT || decompressedBytes === 0) throw corrupt(batch, "it has no records");
  const compression = compressionOf(batch);
  const sent = bytes.subarray(RECORDS_AT);
  const baseTimestampMs = Number(new DataView(bytes.buffer, bytes.byteOffset).getBigInt64(BASE_TIMESTAMP_AT));
  try {
    // Packing overwrites its input. Decompression never waits, because it gets no background thread.
    const records =
      compression === "none" ? copyForPacking(sent) : runInline(decompress(compression, sent, decompressedBytes) as Steps<Uint8Array>);
    return runInline(packRecords(records, batch.count, baseTimestampMs));
  } catch (error) {
    throw error instanceof BatchError ? corrupt(batch, error.message) : error;
  }
}

/** The result is valid until the next call. */
function copyForPacking(records: Uint8Array): Uint8Array {
  if (records.length > scratch.length) return new Uint8Array(records);
  scratch.set(records);
  return scratch.subarray(0, records.length);
}

function corrupt({ baseOffset }: RecordBatchView, problem: string): PicoError {
  const where = `wrapped batch at offset ${baseOffset}`;
  return new PicoError("corrupt", `${where}: ${problem}`, { where });
}
