/** Turns the body of a PUT or POST into records, with the subject of its token. */

import { PackedRecords } from "../../../engine/records/packed-records.ts";
import type { RecordHeader } from "../../../engine/records/record.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { parseBody, type Steps } from "../../../lib/async/work-queue.ts";
import { mimeOf } from "../../../lib/encoding/mime.ts";
import { invalidBody, PicoError } from "../../../lib/errors.ts";
import { stampSubject } from "../../../services/auth/subject.ts";
import type { SentRecord } from "../../../services/payloads/payload-service.ts";
import { toEventTimeMs } from "../../../wire/event-time.ts";
import { PICO_BINARY_BATCH_TYPE, PICO_HEADERS, PICO_JSON_BATCH_TYPE } from "../../../wire/header-names.ts";
import { picoBinaryBatchSteps } from "../../../wire/pico-binary-batch.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { titleCase } from "../../../wire/schema-check.ts";
import { picoJsonBatchSteps } from "../codec/pico-json-batch.ts";
import { packPicoBinaryBatch, packPicoJsonBatch } from "../codec/pico-packed-batch.ts";
import type { Exchange, HeaderRecord } from "../server/exchange.ts";
import { headerBytes } from "../server/header-values.ts";
import type { PicoContext } from "./context.ts";
import { messageHeadersOf } from "./message-headers.ts";
import { rejectPlainParameters } from "./plain/framing.ts";
import { decodePlainBody, type PlainBodyDeps } from "./plain/plain-body.ts";
import { addressToNamedQueue } from "./queue-source.ts";

type DecodeContext = Pick<PicoContext, "queues" | "eventTimes"> & PlainBodyDeps;
export type SentRecords = readonly SentRecord[] | PackedRecords;

/** A parser for each batch format. */
interface BatchParsers {
  readonly json: (body: Uint8Array) => Steps<SentRecords>;
  readonly binary: (body: Uint8Array) => Steps<SentRecords>;
}

const DECODERS: BatchParsers = { json: picoJsonBatchSteps, binary: picoBinaryBatchSteps };
/** Cheaper, but only for an append to one stream: packed records cannot be routed by key. */
const PACKERS: BatchParsers = {
  *json(body) {
    return (yield* packPicoJsonBatch(body)) ?? stampSubject(yield* picoJsonBatchSteps(body), null);
  },
  *binary(body) {
    return (yield* packPicoBinaryBatch(body)) ?? stampSubject(yield* picoBinaryBatchSteps(body), null);
  },
};

/**
 * Decodes a body into records according to its content type. An empty body has no records, unless it stands for a payload. The records are
 * packed only if none has a key, so they can go to a topic.
 */
export function decodePicoBody(context: DecodeContext, exchange: Exchange, name: string, body: Uint8Array): MaybePromise<SentRecords> {
  const stamp = (records: SentRecords) =>
    records instanceof PackedRecords
      ? records
      : addressToNamedQueue(exchange, name, stampSubject(context.eventTimes.admit(name, records), exchange.grant?.subject ?? null));
  const records = decodeWith(DECODERS, context, exchange, name, body);
  return records instanceof Promise ? records.then(stamp) : stamp(records);
}

/** Like `decodePicoBody`, for an append to one stream. */
export function packPicoBody(context: DecodeContext, exchange: Exchange, name: string, body: Uint8Array): MaybePromise<SentRecords> {
  // Packed records have no headers.
  const hasSubject = (exchange.grant?.subject ?? null) !== null;
  if (hasSubject) return decodePicoBody(context, exchange, name, body);
  const records = decodeWith(PACKERS, context, exchange, name, body);
  const admit = (ready: SentRecords) =>
    ready instanceof PackedRecords ? ready : addressToNamedQueue(exchange, name, context.eventTimes.admit(name, ready));
  return records instanceof Promise ? records.then(admit) : admit(records);
}

function decodeWith(
  parsers: BatchParsers,
  context: DecodeContext,
  exchange: Exchange,
  name: string,
  body: Uint8Array,
): MaybePromise<SentRecords> {
  const { headers } = exchange;
  const recordHeaders = messageHeadersOf(context, headers);
  const ticket = headers[PICO_HEADERS.payload];
  if (ticket !== undefined && ticket !== "") {
    if (body.length > 0) throw invalidBody("body must be empty with Pico-Payload");
    rejectPlainParameters(exchange, "a payload");
    return [{ ...singleRecord(headers, recordHeaders, null), ticket }];
  }
  if (body.length === 0) return [];
  const mime = mimeOf(headers["content-type"] ?? "");
  if (mime !== PICO_JSON_BATCH_TYPE && mime !== PICO_BINARY_BATCH_TYPE) {
    return decodePlainBody(context, exchange, name, singleRecord(headers, recordHeaders, body));
  }
  if (headers[PICO_HEADERS.key] !== undefined) throw notForBatch(PICO_HEADERS.key, "key");
  if (headers[PICO_HEADERS.eventTime]) throw notForBatch(PICO_HEADERS.eventTime, "event time");
  rejectPlainParameters(exchange, "a batch in Pico's own formats");
  return parseBody(context.work, body, mime === PICO_JSON_BATCH_TYPE ? parsers.json : parsers.binary);
}

export function isBatch(headers: HeaderRecord): boolean {
  const mime = mimeOf(headers["content-type"] ?? "");
  return mime === PICO_JSON_BATCH_TYPE || mime === PICO_BINARY_BATCH_TYPE;
}

function singleRecord<Body extends Uint8Array | null>(
  headers: HeaderRecord,
  recordHeaders: readonly RecordHeader[],
  body: Body,
): SentRecord & { readonly body: Body } {
  const record = { key: keyOf(headers), headers: recordHeaders, body };
  const text = headers[PICO_HEADERS.eventTime];
  if (text === undefined || text === "") return record;
  const invalid = (problem: string) =>
    new PicoError("bad_request", `header Pico-Event-Time ${quoteInput(text)} ${problem}`, { what: PICO_HEADERS.eventTime });
  return { ...record, eventTimeMs: toEventTimeMs(text, invalid) };
}

function notForBatch(header: string, field: string): PicoError {
  return new PicoError("bad_request", `header ${titleCase(header)} does not apply to a batch; put the ${field} in each record`, {
    what: header,
  });
}

function keyOf(headers: HeaderRecord): Uint8Array | null {
  const key = headers[PICO_HEADERS.key];
  return key === undefined ? null : headerBytes(key);
}
