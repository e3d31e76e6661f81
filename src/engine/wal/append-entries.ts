/**
 * Encodes one append as WAL entries, one per record batch. They all go into one segment, and a segment is written, replayed
 * and committed whole, so the append is atomic. The first entry carries the base. The last carries the producer, the
 * `Stream-Seq` and the close.
 */

import type { WritePurpose } from "../../io/disk/budget.ts";
import type { ByteWriter } from "../../lib/bytes.ts";
import type { KafkaStamp } from "../records/kafka-producers.ts";
import { BATCH_BYTES_TARGET, type NewRecords, PackedBatch, PackedRecords, RECORD_FRAMING_BYTES } from "../records/packed-records.ts";
import { hasEventTime, latestEventTimeMs, type NewRecord } from "../records/record.ts";
import { isPlainRecord } from "../records/record-batch.ts";
import { gapBatch } from "../records/sparse-batch-writer.ts";
import { TailFold } from "../records/tail-fold.ts";
import type { ProducerStamp } from "../records/tail-state.ts";
import type { TransactionChange } from "../records/transactions.ts";
import { type EntryRecords, encodeWalEntry, type WalEntryHead } from "./entry.ts";

/** The headers of an entry and its batch, without base, producer and `Stream-Seq`, rounded up. */
const ENTRY_HEADER_BYTES = 104;
/** The delta of a record's create time. */
const CREATE_TIME_BYTES_MAX = 8;
/** A longer gap takes several entries, because a batch counts its offsets in a u32. */
export const GAP_OFFSETS_MAX = 2 ** 30;

/** One append that the stream's session has accepted. */
export interface StreamAppend {
  readonly records: NewRecords;
  /** Timestamp of the records. Never below the stream's last timestamp. */
  readonly timestampMs: number;
  readonly producer: ProducerStamp | null;
  readonly streamSeq: string | null;
  readonly closes: boolean;
  /** Must be true if any record is a payload reference. @default false */
  readonly hasReferences?: boolean;
  /** Consumers must be able to settle and commit while producers keep the backlog or the disk full. @default "data" */
  readonly purpose?: WritePurpose;
  readonly kafkaStamp?: KafkaStamp | undefined;
  readonly transaction?: TransactionChange | undefined;
  /** Moves the tail to this offset and leaves a gap. The append must change nothing else. */
  readonly gapEnd?: number;
  /**
   * Says at which offsets and times `records` are stored, and may leave gaps. Besides, the append may only have a producer or a
   * `streamSeq`, or close the stream.
   */
  readonly runs?: readonly AppendRun[] | undefined;
}

/** Records with consecutive offsets and one timestamp. The offsets between the previous run and this one become a gap. */
export interface AppendRun {
  readonly offset: number;
  /** Also that of the gap. Never below the previous run's, or the stream's last timestamp. */
  readonly timestampMs: number;
  /** Empty if the run only ends a gap. */
  readonly records: NewRecords;
}

/** Estimates the size of the append's entries, without a tail state. */
export function estimateAppendBytes({ records, runs }: StreamAppend): number {
  if (records instanceof PackedRecords) return ENTRY_HEADER_BYTES + records.metaBytes + records.bodyBytes;
  let bytes = ENTRY_HEADER_BYTES * (1 + (runs?.length ?? 0));
  let previous: NewRecord | undefined;
  for (const record of records) {
    bytes += estimateRecordBytes(record);
    if (previous !== undefined && !canShareBatch(previous, record)) bytes += ENTRY_HEADER_BYTES;
    previous = record;
  }
  return bytes;
}

function estimateRecordBytes({ key, headers, body, eventTimeMs }: NewRecord): number {
  let bytes = RECORD_FRAMING_BYTES + (key?.length ?? 0) + (body?.length ?? 0);
  if (eventTimeMs !== undefined) bytes += CREATE_TIME_BYTES_MAX;
  for (const { name, value } of headers) bytes += 2 + name.length + (value?.length ?? 0);
  return bytes;
}

/** Positions count from the start of the append's first entry. */
export interface EncodedEntry {
  readonly head: WalEntryHead & { readonly baseOffset: number };
  readonly start: number;
  readonly end: number;
  /** Null if the entry has no records. */
  readonly batchStart: number | null;
}

/** Writes the entries that follow `tail`, which is left unchanged. */
export function encodeAppend(out: ByteWriter, streamId: number, tail: TailFold, needsBase: boolean, append: StreamAppend): EncodedEntry[] {
  const { records, timestampMs, gapEnd, runs } = append;
  if (runs !== undefined) return encodeRuns(out, streamId, tail, needsBase, partsOf(tail.nextOffset, append, runs));
  if (gapEnd !== undefined) return [encodeGap(out, streamId, tail, needsBase, { gapEnd, timestampMs })];
  const origin = out.length;
  const batches = batchesOf(records);
  if (records instanceof PackedRecords) out.reserve(records.metaBytes + records.bodyBytes + batches.length * ENTRY_HEADER_BYTES);
  let nextOffset = tail.nextOffset;
  let earlierMaxMs = tail.maxCreateTimeMs;
  return batches.map((batch, index) => {
    const isLast = index === batches.length - 1;
    const baseOffset = nextOffset;
    nextOffset += batch.length;
    const head = {
      streamId,
      changeNumber: tail.changeNumber + index + 1,
      baseOffset,
      nextOffset,
      timestampMs,
      base: index === 0 && needsBase ? tail.state() : null,
      producer: isLast ? append.producer : null,
      senderRecordCount: isLast && append.producer?.isSender === true ? records.length : undefined,
      streamSeq: isLast ? append.streamSeq : null,
      closes: isLast && append.closes,
      maxCreateTimeMs: maxCreateTimeOf(batch),
      kafkaStamp: isLast ? append.kafkaStamp : undefined,
      transaction: isLast ? append.transaction : undefined,
    };
    const start = out.length - origin;
    const batchAt = encodeWalEntry(out, head, storedForm(batch, earlierMaxMs > timestampMs), earlierMaxMs);
    earlierMaxMs = Math.max(earlierMaxMs, head.maxCreateTimeMs ?? timestampMs);
    return { head, start, end: out.length - origin, batchStart: batchAt < 0 ? null : batchAt - origin };
  });
}

/** Yields an append for each gap and each run, and a last one without records for the other changes. */
function* partsOf(tailOffset: number, append: StreamAppend, runs: readonly AppendRun[]): Generator<StreamAppend> {
  const unchanged = { producer: null, streamSeq: null, closes: false };
  let nextOffset = tailOffset;
  for (const { offset, timestampMs, records } of runs) {
    while (nextOffset < offset) {
      nextOffset = Math.min(offset, nextOffset + GAP_OFFSETS_MAX);
      yield { ...unchanged, records: [], timestampMs, gapEnd: nextOffset };
    }
    if (records.length > 0) yield { ...unchanged, records, timestampMs };
    nextOffset += records.length;
  }
  const { timestampMs, producer, streamSeq, closes } = append;
  yield { records: [], timestampMs, producer, streamSeq, closes };
}

function encodeRuns(out: ByteWriter, streamId: number, tail: TailFold, needsBase: boolean, parts: Iterable<StreamAppend>): EncodedEntry[] {
  const origin = out.length;
  const fold = new TailFold(tail.state());
  const entries: EncodedEntry[] = [];
  for (const part of parts) {
    const shift = out.length - origin;
    for (const { head, start, end, batchStart } of encodeAppend(out, streamId, fold, needsBase && entries.length === 0, part)) {
      fold.apply(head);
      entries.push({ head, start: shift + start, end: shift + end, batchStart: batchStart === null ? null : shift + batchStart });
    }
  }
  return entries;
}

function encodeGap(
  out: ByteWriter,
  streamId: number,
  tail: TailFold,
  needsBase: boolean,
  { gapEnd, timestampMs }: { readonly gapEnd: number; readonly timestampMs: number },
): EncodedEntry {
  const origin = out.length;
  const head = {
    streamId,
    changeNumber: tail.changeNumber + 1,
    baseOffset: tail.nextOffset,
    nextOffset: gapEnd,
    timestampMs,
    base: needsBase ? tail.state() : null,
    producer: null,
    streamSeq: null,
    closes: false,
    // Otherwise the gap's timestamp would count as a create time, and searches would stop at a record that does not exist.
    maxCreateTimeMs: tail.maxCreateTimeMs,
    isGap: true,
  };
  const batchAt = encodeWalEntry(out, head, gapBatch(tail.nextOffset, gapEnd, { timestampMs, maxCreateTimeMs: tail.maxCreateTimeMs }));
  return { head, start: 0, end: out.length - origin, batchStart: batchAt - origin };
}

/** Never empty: an append without records still needs an entry. */
function batchesOf(records: NewRecords): readonly (readonly NewRecord[] | PackedBatch)[] {
  if (!(records instanceof PackedRecords)) return records.length > 1 ? splitRecords(records) : [records];
  return records.length === 0 ? [[]] : records.batches;
}

/** Returns undefined if the batch has no create times. */
function maxCreateTimeOf(batch: readonly NewRecord[] | PackedBatch): number | undefined {
  if (batch instanceof PackedBatch) return batch.createTimes === null ? undefined : Math.max(0, batch.createTimes.maxMs);
  return batch[0]?.eventTimeMs === undefined ? undefined : latestEventTimeMs(batch);
}

/** A batch has create times for all of its records or for none. */
function canShareBatch(record: NewRecord, next: NewRecord): boolean {
  return hasEventTime(record) === hasEventTime(next);
}

/** Splits at `BATCH_BYTES_TARGET`, as packing does, and between records that cannot share a batch. */
function splitRecords(records: readonly NewRecord[]): (readonly NewRecord[])[] {
  const batches: (readonly NewRecord[])[] = [];
  let start = 0;
  let bytes = 0;
  for (let at = 0; at < records.length - 1; at++) {
    const record = records[at] as NewRecord;
    bytes += estimateRecordBytes(record);
    if (bytes < BATCH_BYTES_TARGET && canShareBatch(record, records[at + 1] as NewRecord)) continue;
    batches.push(records.slice(start, at + 1));
    start = at + 1;
    bytes = 0;
  }
  batches.push(start === 0 ? records : records.slice(start));
  return batches;
}

function storedForm(records: readonly NewRecord[] | PackedBatch, needsRunningMax: boolean): EntryRecords {
  if (records instanceof PackedBatch) return records;
  const [first] = records;
  if (first === undefined) return null;
  if (records.length === 1 && isPlainRecord(first) && !hasEventTime(first) && !needsRunningMax) return first.body;
  return records;
}
