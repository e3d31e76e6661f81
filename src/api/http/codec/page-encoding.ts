/**
 * Encodes pages of records in each response format of the two protocols. A page at the tail is encoded once and shared by all
 * of its readers.
 */

import { PAGE_BYTES_MAX } from "../../../domain/limits.ts";
import type { PageSlice } from "../../../engine/read/page-builder.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import type { RecordCursor } from "../../../engine/records/record-batch-view.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { runInline, type Steps, type WorkQueue } from "../../../lib/async/work-queue.ts";
import type { Loan } from "../../../lib/buffer-pool.ts";
import { ByteWriter, utf8Encoder } from "../../../lib/bytes.ts";
import { KIB } from "../../../lib/units.ts";
import type { ReadPage } from "../../../services/streams/stream-service.ts";
import { encodePicoBinaryHeader, encodePicoBinaryRecord, PICO_BINARY_HEADER_BYTES } from "../../../wire/pico-binary-batch.ts";
import type { Chunks } from "./chunks.ts";
import { picoBinaryRecordParts, picoJsonRecordChunks } from "./large-records.ts";
import { encodePicoJsonRecord } from "./pico-json-batch.ts";

const ARRAY_START = utf8Encoder.encode("[");
const COMMA = utf8Encoder.encode(",");
const ARRAY_END = utf8Encoder.encode("]");

/** Encoding more than this takes about a millisecond, so it runs in the work queue. */
const INLINE_RECORDS_MAX = 1024;
const INLINE_BYTES_MAX = 128 * KIB;
/** One step of an encoder ends after this many records or bytes. */
const STEP_RECORDS = 128;
const STEP_BYTES = 16 * KIB;

/** The framing of a record in a binary page, with its segment, its event time and a few headers. */
const BINARY_FRAMING_BYTES = 64;

/** Runs the encoder of a page: immediately for a small page, in the work queue for a large one. */
export function runEncoder<T>(work: WorkQueue, page: ReadPage, steps: Steps<T>): MaybePromise<T> {
  return isSmallPage(page.recordCount, page.sizeBytes) ? runInline(steps) : work.run("page", steps);
}

export function isSmallPage(recordCount: number, sizeBytes: number): boolean {
  return recordCount <= INLINE_RECORDS_MAX && sizeBytes <= INLINE_BYTES_MAX;
}

/** Only a record of its own size makes a page this large. Its encoding is produced in chunks. */
export function isOversized({ sizeBytes }: Pick<ReadPage, "sizeBytes">): boolean {
  return sizeBytes > PAGE_BYTES_MAX;
}

/** Calls `visit` for each record, and runs the steps that it returns, if any. */
export function* visitRecords(page: ReadPage, visit: (cursor: RecordCursor) => Steps<void> | undefined): Steps<void> {
  let records = 0;
  let bytes = 0;
  for (const slice of page.slices) {
    const cursor = slice.batch.cursorAt(slice.from);
    do {
      const steps = visit(cursor);
      if (steps !== undefined) yield* steps;
      records += 1;
      bytes += cursor.sizeBytes;
      if (records < STEP_RECORDS && bytes < STEP_BYTES) continue;
      records = 0;
      bytes = 0;
      yield;
    } while (cursor.offset + 1 < slice.to && cursor.next());
  }
}

/** Encodes a page as a JSON array of records. */
export function* encodePicoJsonPage(page: ReadPage): Steps<string> {
  return `[${yield* encodePicoJsonItems(page)}]`;
}

/** Like `encodePicoJsonPage`, for an oversized page. It may be one of several that form the array. */
export function* picoJsonChunks(page: ReadPage, { isFirst = true, isLast = true } = {}): Chunks {
  for (const [index, record] of recordsOf(page).entries()) {
    yield isFirst && index === 0 ? ARRAY_START : COMMA;
    yield* picoJsonRecordChunks(record);
  }
  if (isLast) yield ARRAY_END;
}

function recordsOf(page: ReadPage): readonly StoredRecord[] {
  const records: StoredRecord[] = [];
  runInline(visitRecords(page, (cursor) => void records.push(cursor.record())));
  return records;
}

/** The records without the brackets, so that pages can be joined; "" for an empty page. */
export function* encodePicoJsonItems(page: ReadPage): Steps<string> {
  const items: string[] = [];
  yield* visitRecords(page, (cursor) => void items.push(encodePicoJsonRecord(cursor.record())));
  return items.join(",");
}

/** Returns a writer that probably has room for a binary page. That of a large page is in the loan's memory. */
export function binaryPageWriter(recordCount: number, sizeBytes: number, loan?: Loan): ByteWriter {
  if (isOversized({ sizeBytes })) return new ByteWriter();
  const bytes = PICO_BINARY_HEADER_BYTES + sizeBytes + recordCount * BINARY_FRAMING_BYTES;
  if (loan === undefined || isSmallPage(recordCount, sizeBytes)) return new ByteWriter(bytes);
  const out = new ByteWriter(0);
  out.moveTo(loan.take(bytes));
  return out;
}

/** The records as part of a binary batch. `count` is given for the first part, which starts with the batch's header. */
export function* encodePicoBinaryItems(
  page: ReadPage,
  count: number | null,
  withEventTimes: boolean,
  loan?: Loan,
): Steps<readonly Uint8Array[]> {
  const out = binaryPageWriter(page.recordCount, page.sizeBytes, loan);
  if (count !== null) encodePicoBinaryHeader(out, count);
  if (isOversized(page)) return [out.written(), ...recordsOf(page).flatMap((record) => picoBinaryRecordParts(record, withEventTimes))];
  yield* visitRecords(page, (cursor) => void encodePicoBinaryRecord(out, cursor.record(), withEventTimes));
  return [out.written()];
}

/** Returns the record bodies in order, treating null bodies as empty. Shares memory with the page. */
export function partsOf(page: ReadPage): readonly Uint8Array[] {
  return page.slices.map(bodiesOf);
}

/** Caches the encoding of a page until the page is garbage collected. */
export class PageCache<T> {
  readonly #encoded = new WeakMap<ReadPage, T>();

  constructor(readonly encode: (page: ReadPage) => T) {}

  get(page: ReadPage): T {
    const cached = this.#encoded.get(page);
    if (cached !== undefined) return cached;
    const encoded = this.encode(page);
    this.#encoded.set(page, encoded);
    return encoded;
  }
}

/** A `PageCache` for an encoder that runs in steps. Readers that wait for the same page share one job. */
export class SteppedPageCache<T, Deps = void> {
  readonly #encoded = new WeakMap<ReadPage, MaybePromise<T>>();

  constructor(private readonly encode: (page: ReadPage, deps: Deps) => Steps<T>) {}

  get(work: WorkQueue, page: ReadPage, deps: Deps): MaybePromise<T> {
    const encoded = this.#encoded.get(page) ?? runEncoder(work, page, this.encode(page, deps));
    this.#encoded.set(page, encoded);
    return encoded;
  }
}

function bodiesOf(slice: PageSlice): Uint8Array {
  return slice.batch.bodies(slice.from, slice.to);
}
