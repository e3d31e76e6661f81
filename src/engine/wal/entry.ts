/**
 * A WAL entry: one change of one stream. An append is one entry, or several in the same segment
 * (`append-entries.ts`), so that a crash leaves all of it or none. The body of a WAL segment is a
 * sequence of entries:
 *
 *     u32     byte length of the whole entry, this field included
 *     u8      flags: 1 = base, 2 = producer, 4 = Stream-Seq, 8 = closes the stream, 16 = records,
 *             32 = with flag 2, a partition count (only in a WAL segment of version 2 or later); without it, a transaction (from version 5),
 *             64 = create times, 128 = Kafka producer (both only from version 4)
 *     varint  stream id
 *     varint  change number: the stream's entries count up by one
 *     varint  next offset, after this entry's records
 *     varint  timestamp, ms since 1970
 *             base, if flag 1: the stream's whole tail state before this entry (`tail-state-format.ts`)
 *             producer, if flag 2: text id, u64 epoch, u64 sequence; then varint partition count, if flag 32.
 *               From version 7, a count of 0 marks a queue's sender, and is followed by:
 *               varint count of the records in the whole append, varint partition count or 0
 *               From version 8, a count of 16,383 marks what the owner has added to the stamp, and is followed by:
 *               u8 flags: 1 = adds slots, 2 = the hashes of its keys follow (`producer-keys.ts`), 4 = a count as above comes after those,
 *               8 = the producer is gapless
 *             text Stream-Seq, if flag 4
 *             varint highest create time of the entry's records, or 0 if that is negative, if flag 64
 *             Kafka producer's stamp, if flag 128 (`kafka-producers.ts`)
 *             the change of a transaction, if flag 32 without flag 2 (`transaction-format.ts`)
 *             a record batch to the end of the entry, if flag 16 (`record-batch-view.ts`)
 *
 * A stream's first entry after each upload cut has a base, so that a replay needs no lookup. So does its first after it has
 * forgotten producers.
 * The segment around the body carries version and checksum.
 */
import { assert } from "../../lib/assert.ts";
import { ByteReader, type ByteWriter } from "../../lib/bytes.ts";
import { PicoError } from "../../lib/errors.ts";
import { wrapBatch } from "../kafka-batch/wrapping.ts";
import { decodeKafkaStamp, encodeKafkaStamp, type KafkaStamp } from "../records/kafka-producers.ts";
import { PackedBatch, WrappedBatch } from "../records/packed-records.ts";
import { decodeKeyHashes, encodeKeyHashes } from "../records/producer-keys.ts";
import type { NewRecord } from "../records/record.ts";
import { encodePackedBatch, encodeRecordBatch, encodeSingleBody } from "../records/record-batch.ts";
import { RecordBatchView, readU32 } from "../records/record-batch-view.ts";
import type { ProducerStamp, TailState } from "../records/tail-state.ts";
import { decodeProducerStamp, decodeTailState, encodeProducerStamp, encodeTailState } from "../records/tail-state-format.ts";
import { decodeTransactionChange, encodeTransactionChange } from "../records/transaction-format.ts";
import type { TransactionChange } from "../records/transactions.ts";

const FLAG_BASE = 1;
const FLAG_PRODUCER = 2;
const FLAG_STREAM_SEQ = 4;
const FLAG_CLOSES = 8;
const FLAG_RECORDS = 16;
const FLAG_PARTITION_COUNT = 32;
/** The same bit, in an entry without a producer. */
const FLAG_TRANSACTION = 32;
const FLAG_CREATE_TIMES = 64;
const FLAG_KAFKA_STAMP = 128;

/** Stands in the place of the partition count, because the flags have no bit left. */
const SENDER_MARK = 0;
/** Stands in the same place. No topic has this many partitions. */
const ADDITIONS_MARK = 16_383;
const ADDITION_SLOTS = 1;
const ADDITION_KEY_HASHES = 2;
const ADDITION_COUNT = 4;
const ADDITION_GAPLESS = 8;
const ADDITIONS_ALL = ADDITION_SLOTS | ADDITION_KEY_HASHES | ADDITION_COUNT | ADDITION_GAPLESS;

const LENGTH_BYTES = 4;
/** Length and flags. */
const ENTRY_PREFIX_BYTES = LENGTH_BYTES + 1;

/** The fields of an entry other than its records. */
export interface WalEntryHead {
  readonly streamId: number;
  /** The previous change number plus one. */
  readonly changeNumber: number;
  /** First offset after the entry's records; the unchanged tail if it has none. */
  readonly nextOffset: number;
  /** Timestamp of the records and of the producer's last use, in Unix ms. */
  readonly timestampMs: number;
  /** Tail state before this entry. Null if an earlier entry since the same upload cut carries one. */
  readonly base: TailState | null;
  readonly producer: ProducerStamp | null;
  /** See `TailChange`. */
  readonly senderRecordCount?: number | undefined;
  readonly streamSeq: string | null;
  readonly closes: boolean;
  /** The highest create time of the entry's records and at least 0, if they have their own. */
  readonly maxCreateTimeMs?: number | undefined;
  readonly kafkaStamp?: KafkaStamp | undefined;
  /** Never together with `producer`. */
  readonly transaction?: TransactionChange | undefined;
  /** Its batch is sparse and has no records. */
  readonly isGap?: boolean | undefined;
}

/** A decoded entry. Its batch shares memory with the segment's body. */
export interface WalEntry extends WalEntryHead {
  /** The entry's byte range `[start, end)` in the body. */
  readonly start: number;
  readonly end: number;
  /** Offset of the first record; equal to `nextOffset` if there are no records. */
  readonly baseOffset: number;
  /** Null if there are no records. `batch.start` is a position in the body. */
  readonly batch: RecordBatchView | null;
}

/** At least one record, or the body of the only record if that needs no flag but "plain", or an encoded batch, or null. */
export type EntryRecords = readonly NewRecord[] | PackedBatch | Uint8Array | RecordBatchView | null;

/**
 * Writes one entry. `earlierMaxMs` is the highest create time of the stream's earlier records. Returns where the record batch
 * begins in `out`, or -1 without records.
 */
export function encodeWalEntry(out: ByteWriter, head: WalEntryHead, records: EntryRecords, earlierMaxMs = 0): number {
  const { base, producer, senderRecordCount, streamSeq, maxCreateTimeMs, kafkaStamp, transaction, nextOffset, timestampMs } = head;
  assert(transaction === undefined || producer === null, "only Kafka's producers have transactions");
  const hasCount = producer?.partitionCount !== undefined || senderRecordCount !== undefined;
  const hasAdditions = producer !== null && (producer.addsSlots === true || producer.keyHashes !== undefined);
  const start = out.length;
  out.u32(0);
  out.u8(
    (base !== null ? FLAG_BASE : 0) |
      (producer !== null ? FLAG_PRODUCER : 0) |
      (streamSeq !== null ? FLAG_STREAM_SEQ : 0) |
      (head.closes ? FLAG_CLOSES : 0) |
      (records !== null ? FLAG_RECORDS : 0) |
      (hasCount || hasAdditions ? FLAG_PARTITION_COUNT : 0) |
      (maxCreateTimeMs !== undefined ? FLAG_CREATE_TIMES : 0) |
      (kafkaStamp !== undefined ? FLAG_KAFKA_STAMP : 0) |
      (transaction !== undefined ? FLAG_TRANSACTION : 0),
  );
  out.varint(head.streamId);
  out.varint(head.changeNumber);
  out.varint(nextOffset);
  out.varint(timestampMs);
  if (base !== null) {
    assert(base.changeNumber + 1 === head.changeNumber, "the base is the state right before the entry");
    encodeTailState(out, base);
  }
  if (producer !== null) encodeProducerStamp(out, producer);
  if (hasAdditions) encodeAdditions(out, producer, hasCount);
  if (senderRecordCount !== undefined) {
    out.varint(SENDER_MARK);
    out.varint(senderRecordCount);
    out.varint(producer?.partitionCount ?? 0);
  } else if (producer?.partitionCount !== undefined) out.varint(producer.partitionCount);
  if (streamSeq !== null) out.text(streamSeq);
  if (maxCreateTimeMs !== undefined) out.varint(maxCreateTimeMs);
  if (kafkaStamp !== undefined) encodeKafkaStamp(out, kafkaStamp);
  if (transaction !== undefined) encodeTransactionChange(out, transaction);
  const batchStart = records === null ? -1 : out.length;
  if (records instanceof Uint8Array) encodeSingleBody(out, nextOffset - 1, timestampMs, records);
  else if (records instanceof WrappedBatch) wrapBatch(out, nextOffset - records.length, timestampMs, records, earlierMaxMs);
  else if (records instanceof PackedBatch) encodePackedBatch(out, nextOffset - records.length, timestampMs, records, earlierMaxMs);
  else if (records instanceof RecordBatchView) out.bytesOf(records.bytes, records.start, records.end);
  else if (records !== null) encodeRecordBatch(out, nextOffset - records.length, timestampMs, records, earlierMaxMs);
  out.patchU32(start, out.length - start);
  return batchStart;
}

function encodeAdditions(out: ByteWriter, { addsSlots, keyHashes, isGapless }: ProducerStamp, hasCount: boolean): void {
  out.varint(ADDITIONS_MARK);
  out.u8(
    (addsSlots === true ? ADDITION_SLOTS : 0) |
      (keyHashes !== undefined ? ADDITION_KEY_HASHES : 0) |
      (hasCount ? ADDITION_COUNT : 0) |
      (isGapless === true ? ADDITION_GAPLESS : 0),
  );
  if (keyHashes !== undefined) encodeKeyHashes(out, keyHashes);
}

/**
 * Decodes the entries in `body`, in order. `what` names the segment in errors. Throws `corrupt` for malformed or partial
 * entries, and `incompatible` for a tail state of an unknown version.
 */
export function* decodeWalEntries(body: Uint8Array, what: string): Generator<WalEntry> {
  for (let at = 0; at < body.length; ) {
    const entry = decodeWalEntry(body, at, what);
    yield entry;
    at = entry.end;
  }
}

/** Whether the entry at `start` carries a tail state. Reads only its flags. */
export function hasBase(body: Uint8Array, start: number): boolean {
  return ((body[start + LENGTH_BYTES] ?? 0) & FLAG_BASE) !== 0;
}

/** Where the entry at `start` ends, from its length field alone. An impossible length counts as the rest of `body`. */
export function entryEnd(body: Uint8Array, start: number): number {
  const byteLength = readU32(body, start);
  return byteLength < ENTRY_PREFIX_BYTES ? body.length : start + byteLength;
}

/** The stream of the entry at `start`. Decodes nothing else. */
export function entryStreamId(body: Uint8Array, start: number): number {
  return new ByteReader(body, start + ENTRY_PREFIX_BYTES).varint();
}

/** Decodes the entry that begins at `start` in `body`. */
export function decodeWalEntry(body: Uint8Array, start: number, what: string): WalEntry {
  if (body.length - start < ENTRY_PREFIX_BYTES) throw corrupt(what, start, "it is truncated");
  const byteLength = readU32(body, start);
  if (byteLength < ENTRY_PREFIX_BYTES || byteLength > body.length - start) {
    throw corrupt(what, start, `its length is ${byteLength}`);
  }
  const end = start + byteLength;
  const reader = new ByteReader(body, start + LENGTH_BYTES, end, what);
  const flags = reader.u8();
  const streamId = reader.varint();
  const changeNumber = reader.varint();
  const nextOffset = reader.varint();
  const timestampMs = reader.varint();
  const base = (flags & FLAG_BASE) !== 0 ? decodeTailState(reader) : null;
  let stamp = (flags & FLAG_PRODUCER) !== 0 ? decodeProducerStamp(reader) : null;
  let countOrMark = stamp !== null && (flags & FLAG_PARTITION_COUNT) !== 0 ? reader.varint() : null;
  if (stamp !== null && countOrMark === ADDITIONS_MARK) {
    const additions = reader.u8();
    if ((additions & ~ADDITIONS_ALL) !== 0) throw corrupt(what, start, `its producer has flags ${additions}`);
    if ((additions & ADDITION_SLOTS) !== 0) stamp = { ...stamp, addsSlots: true };
    if ((additions & ADDITION_KEY_HASHES) !== 0) stamp = { ...stamp, keyHashes: decodeKeyHashes(reader) };
    if ((additions & ADDITION_GAPLESS) !== 0) stamp = { ...stamp, isGapless: true };
    countOrMark = (additions & ADDITION_COUNT) !== 0 ? reader.varint() : null;
  }
  const senderRecordCount = countOrMark === SENDER_MARK ? reader.varint() : undefined;
  const partitionCount = countOrMark === SENDER_MARK ? reader.varint() : (countOrMark ?? 0);
  const producer = stamp !== null && partitionCount > 0 ? { ...stamp, partitionCount } : stamp;
  const streamSeq = (flags & FLAG_STREAM_SEQ) !== 0 ? reader.text() : null;
  const maxCreateTimeMs = (flags & FLAG_CREATE_TIMES) !== 0 ? reader.varint() : undefined;
  const kafkaStamp = (flags & FLAG_KAFKA_STAMP) !== 0 ? decodeKafkaStamp(reader) : undefined;
  const transaction = (flags & FLAG_TRANSACTION) !== 0 && stamp === null ? decodeTransactionChange(reader) : undefined;
  const batch = (flags & FLAG_RECORDS) !== 0 ? new RecordBatchView(body, reader.at) : null;
  if ((batch?.end ?? reader.at) !== end) throw corrupt(what, start, "its fields do not add up to its length");
  if (batch !== null && batch.endOffset !== nextOffset) throw corrupt(what, start, "its records do not end at its next offset");
  return {
    streamId,
    changeNumber,
    nextOffset,
    timestampMs,
    base,
    producer,
    senderRecordCount,
    streamSeq,
    closes: (flags & FLAG_CLOSES) !== 0,
    maxCreateTimeMs,
    kafkaStamp,
    transaction,
    isGap: batch?.recordCount === 0 ? true : undefined,
    start,
    end,
    baseOffset: batch?.baseOffset ?? nextOffset,
    batch,
  };
}

function corrupt(what: string, start: number, problem: string): PicoError {
  return new PicoError("corrupt", `${what}: entry at byte ${start}: ${problem}`, { where: what, position: start });
}
