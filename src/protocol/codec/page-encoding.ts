/**
 * Encodes pages of records in each response format of the two protocols. A page at the tail is encoded once and shared by all
 * of its readers.
 */

import type { PageSlice } from "../../engine/read/page-builder.ts";
import type { StoredRecord } from "../../engine/records/record.ts";
import type { RecordCursor } from "../../engine/records/record-batch-view.ts";
import { ByteWriter, concatBytes, utf8Encoder } from "../../lib/bytes.ts";
import { KIB } from "../../lib/limits.ts";
import type { MaybePromise, ReadPage } from "../../streams/stream-service.ts";
import type { Chunks } from "./chunks.ts";
import { encodePicoBinaryHeader, encodePicoBinaryRecord } from "./pico-binary-batch.ts";
import { encodePicoJsonRecord, picoJsonRecordChunks } from "./pico-json-batch.ts";
import { runInline, type Steps, type WorkQueue } from "./work-queue.ts";

const ARRAY_START = utf8Encoder.encode("[");
const COMMA = utf8Encoder.encode(",");
const ARRAY_END = utf8Encoder.encode("]");

/** Encoding more than this takes about a millisecond, so it runs in the work queue. */
const INLINE_RECORDS_MAX = 1024;
const INLINE_BYTES_MAX = 128 * KIB;
/** One step of an encoder ends after this many records or bytes. */
const STEP_RECORDS = 128;
const STEP_BYTES = 16 * KIB;

/** Runs the encoder of a page: immediately for a small page, in the work queue for a large one. */
export function runEncoder<T>(work: WorkQueue, page: ReadPage, steps: Steps<T>): MaybePromise<T> {
  return isSmallPage(page.next - page.from, page.sizeBytes) ? runInline(steps) : work.run("page", steps);
}

export function isSmallPage(recordCount: number, sizeBytes: number): boolean {
  return recordCount <= INLINE_RECORDS_MAX && sizeBytes <= INLINE_BYTES_MAX;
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

/** Like `encodePicoJsonPage`, but in chunks, for a page with a large record. */
export function* picoJsonChunks(page: ReadPage): Chunks {
  const records: StoredRecord[] = [];
  runInline(visitRecords(page, (cursor) => void records.push(cursor.record())));
  for (const [index, record] of records.entries()) {
    yield index === 0 ? ARRAY_START : COMMA;
    yield* picoJsonRecordChunks(record);
  }
  yield ARRAY_END;
}

/** The records without the brackets, so that pages can be joined; "" for an empty page. */
export function* encodePicoJsonItems(page: ReadPage): Steps<string> {
  const items: string[] = [];
  yield* visitRecords(page, (cursor) => void items.push(encodePicoJsonRecord(cursor.record())));
  return items.join(",");
}

/** The records as part of a binary batch. `count` is given for the first part, which starts with the batch's header. */
export function* encodePicoBinaryItems(page: ReadPage, count: number | null): Steps<Uint8Array> {
  const out = new ByteWriter(1024);
  if (count !== null) encodePicoBinaryHeader(out, count);
  yield* visitRecords(page, (cursor) => void encodePicoBinaryRecord(out, cursor.record()));
  return out.copy();
}

/** Concatenates the parts. A single part is returned without copying. */
export function joinParts(parts: readonly Uint8Array[]): Uint8Array {
  const [only] = parts;
  return parts.length === 1 && only !== undefined ? only : concatBytes(parts);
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
export class SteppedPageCache<T> {
  readonly #encoded = new WeakMap<ReadPage, MaybePromise<T>>();

  constructor(private readonly encode: (page: ReadPage) => Steps<T>) {}

  get(work: WorkQueue, page: ReadPage): MaybePromise<T> {
    const encoded = this.#encoded.get(page) ?? runEncoder(work, page, this.encode(page));
    this.#encoded.set(page, encoded);
    return encoded;
  }
}

function bodiesOf(slice: PageSlice): Uint8Array {
  return slice.batch.bodies(slice.from, slice.to);
}
