/**
 * Hides a worker's errors in the output of a job, which an end user may follow through a signed URL.
 *
 * An output stores its errors whole. Each path on which a client reads a stream by its name passes the pages of an output through this
 * file. A queue's own routes need not, because only a token that may view the queue can use them.
 */
import { isJobOutputName } from "../../domain/job-output-name.ts";
import type { PageSlice } from "../../engine/read/page-builder.ts";
import type { StoredRecord } from "../../engine/records/record.ts";
import { encodeRecordBatch } from "../../engine/records/record-batch.ts";
import { RecordBatchView } from "../../engine/records/record-batch-view.ts";
import type { MaybePromise } from "../../lib/async/maybe-promise.ts";
import { ByteWriter, utf8Encoder } from "../../lib/bytes.ts";
import { HIDDEN_ERROR, RESULT_ERROR_MEMBER } from "../../wire/jobs.ts";
import type { ReadPage } from "./stream-service.ts";

/** Decides for one client. */
export interface ErrorAccess {
  /** Whether the client's reads of this stream must lack the workers' errors. It is false unless the stream is a job's output. */
  hidesErrors(name: string): Promise<boolean>;
}

const DEATH_START = '{"type":"dead"';
const HIDDEN_DEATH = JSON.stringify({ type: "dead", error: HIDDEN_ERROR });
/** These match the reports that have an error, up to the value of their last member, which is that error. */
const ERROR_REPORT_STARTS = [
  // The worker of a child that cannot store its result reports why, for the parent. That may quote the result, or an error of its code.
  new RegExp(`^\\{"type":"progress","value":\\{"${RESULT_ERROR_MEMBER}":`),
  // The Python client reports each exception of a Django task.
  /^\{"type":"progress","value":\{"event": ?"failed", ?"at": ?[\d.]+, ?"exception": ?"[^"]*", ?"traceback":/,
];
const HIDDEN_TEXT = JSON.stringify("the queue hides errors, so see the worker's log");
const utf8Decoder = new TextDecoder();

/** Live readers share a page and its encodings, so they share its copy too. */
const copies = new WeakMap<ReadPage, ReadPage>();

/** Returns the JSON text of an event without the worker's error. An event that has none is returned as it is. */
export function withoutWorkersError(event: string): string {
  if (event.startsWith(DEATH_START)) return HIDDEN_DEATH;
  for (const pattern of ERROR_REPORT_STARTS) {
    const [start] = pattern.exec(event) ?? [];
    if (start !== undefined) return `${start}${HIDDEN_TEXT}}}`;
  }
  return event;
}

/** Returns the page as the client may see it. Few pages have an error, and only those need a decision. */
export function pageShownTo(access: ErrorAccess, page: ReadPage): MaybePromise<ReadPage> {
  const hidden = isJobOutputName(page.info.name) ? pageWithoutErrors(page) : page;
  if (hidden === page) return page;
  return access.hidesErrors(page.info.name).then((hides) => (hides ? hidden : page));
}

/** Returns the same object if the page has no error. */
export function pageWithoutErrors(page: ReadPage): ReadPage {
  const copy = copies.get(page) ?? copyWithoutErrors(page);
  copies.set(page, copy);
  return copy;
}

function copyWithoutErrors(page: ReadPage): ReadPage {
  let hasErrors = false;
  let { sizeBytes } = page;
  const slices = page.slices.flatMap((slice) => {
    // A wrapped batch comes from a Kafka producer, and never from a worker.
    const records = slice.batch.wrapped === null ? recordsIn(slice) : [];
    const hidden = records.map(recordWithoutError);
    if (hidden.every((record, at) => record === records[at])) return slice;
    hasErrors = true;
    sizeBytes += bodyBytesOf(hidden) - bodyBytesOf(records);
    return hidden.map(toSlice);
  });
  return hasErrors ? { ...page, slices, sizeBytes } : page;
}

function recordsIn({ batch, from, to }: PageSlice): StoredRecord[] {
  const cursor = batch.cursorAt(from);
  const records = [cursor.record()];
  while (cursor.offset + 1 < to && cursor.next()) records.push(cursor.record());
  return records;
}

function recordWithoutError(record: StoredRecord): StoredRecord {
  if (record.body === null) return record;
  const event = utf8Decoder.decode(record.body);
  const hidden = withoutWorkersError(event);
  if (hidden === event) return record;
  const { offset, timestampMs, key, headers } = record;
  return { offset, timestampMs, key, headers, body: utf8Encoder.encode(hidden) };
}

function bodyBytesOf(records: readonly StoredRecord[]): number {
  return records.reduce((sum, { body }) => sum + (body?.length ?? 0), 0);
}

function toSlice(record: StoredRecord): PageSlice {
  const out = new ByteWriter();
  encodeRecordBatch(out, record.offset, record.timestampMs, [record]);
  return { batch: new RecordBatchView(out.written()), from: record.offset, to: record.offset + 1 };
}
