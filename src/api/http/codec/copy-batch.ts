/** Decodes the body of `POST /_sys/copy/{name}`: a JSON batch whose records have their offsets and times, as a read returns them. */

import { OFFSET_MAX, PRODUCER_ID_BYTES_MAX } from "../../../domain/limits.ts";
import { TIMESTAMP_MS_MAX } from "../../../engine/kafka-batch/batch-format.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { GAP_OFFSETS_MAX } from "../../../engine/wal/append-entries.ts";
import type { Steps } from "../../../lib/async/work-queue.ts";
import { isObject } from "../../../lib/encoding/json-value.ts";
import type { CopiedPart } from "../../../services/streams/copy-request.ts";
import { invalidMember, isText, isWholeNumber } from "../../../wire/json-object.ts";
import { decodeJsonBatch, decodeRecord } from "./pico-json-batch.ts";

/** Bounds the entries that the gaps of one request take. */
const SPAN_MAX = 4096 * GAP_OFFSETS_MAX;

type SentCopy = StoredRecord & { readonly ticket?: string };

export interface CopyBatch extends CopiedPart {
  readonly records: readonly SentCopy[];
}

/** Throws `bad_request` naming the invalid member. */
export function* copyBatchSteps(body: Uint8Array): Steps<CopyBatch> {
  const { members, records } = yield* decodeJsonBatch(body, decodeCopy);
  const { producer = null, append = false } = members;
  const from = readInteger("from", members.from, 0, OFFSET_MAX);
  const next = readInteger("next", members.next, from, Math.min(from + SPAN_MAX, OFFSET_MAX));
  if (typeof append !== "boolean") throw invalidMember("append", "true or false", append);
  const producerId = isText(producer, PRODUCER_ID_BYTES_MAX) ? producer : null;
  if (producerId === null && (append || producer !== null)) {
    throw invalidMember("producer", `a name for the original, of 1 to ${PRODUCER_ID_BYTES_MAX} bytes`, members.producer);
  }
  let end = from;
  for (const [at, { offset }] of records.entries()) {
    if (offset < end || offset >= next) throw invalidMember(`records[${at}].seq`, `at least ${end}, and below next (${next})`, offset);
    end = offset + 1;
  }
  return { from, next, records, producerId, keepsOffsets: !append };
}

function decodeCopy(value: unknown, index: number): SentCopy {
  const record = decodeRecord(value, index);
  const { seq, timestamp, event_time: eventTime, payload } = isObject(value) ? value : {};
  const at = `records[${index}]`;
  // The reference would point into the other cluster.
  if ((payload ?? null) !== null && record.ticket === undefined) {
    throw invalidMember(`${at}.payload`, "the ticket of an upload to this stream", payload);
  }
  return {
    ...record,
    offset: readInteger(`${at}.seq`, seq, 0, OFFSET_MAX),
    timestampMs: readInteger(`${at}.timestamp`, timestamp, 0, TIMESTAMP_MS_MAX),
    eventTimeMs: eventTime === undefined ? undefined : readInteger(`${at}.event_time`, eventTime, -TIMESTAMP_MS_MAX, TIMESTAMP_MS_MAX),
  };
}

function readInteger(member: string, value: unknown, min: number, max: number): number {
  if (isWholeNumber(value, min, max)) return value;
  throw invalidMember(member, `an integer from ${min} to ${max}`, value);
}
