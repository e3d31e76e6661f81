/** `POST /{name}`: append, close and trim. */

import { PackedRecords } from "../../../engine/records/packed-records.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { parseBody, type Steps } from "../../../lib/async/work-queue.ts";
import { invalidBody } from "../../../lib/errors.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import { mimeOf } from "../../../lib/mime.ts";
import type { SentRecord } from "../../../services/payloads/payload-service.ts";
import type { AppendRequest, AppendResult } from "../../../services/streams/stream-service.ts";
import { isFlagSet } from "../../../wire/field-schemas.ts";
import { PICO_BINARY_BATCH_TYPE, PICO_HEADERS, PICO_JSON_BATCH_TYPE } from "../../../wire/header-names.ts";
import { U64_MAX } from "../../../wire/integers.ts";
import { picoBinaryBatchSteps } from "../../../wire/pico-binary-batch.ts";
import { checkFields } from "../../../wire/schema-check.ts";
import { picoJsonBatchSteps } from "../codec/pico-json-batch.ts";
import { packPicoBinaryBatch, packPicoJsonBatch } from "../codec/pico-packed-batch.ts";
import { appendAndFree, appendInOrder, type UndecodedAppend } from "../pipeline/ordered-append.ts";
import type { Exchange, HeaderRecord } from "../server/exchange.ts";
import { headerBytes, readProducer, readU64 } from "../server/header-values.ts";
import { preconditionOf } from "../server/preconditions.ts";
import { NO_STORE } from "../server/response.ts";
import type { PicoContext } from "./context.ts";
import { messageHeadersOf } from "./message-headers.ts";
import { checkTickets, hasTickets } from "./payload-records.ts";
import { picoAck, picoResponse } from "./responses.ts";
import { picoAppendHeaders } from "./schemas.ts";
import { rejectRetentionHeaders, rejectUnsupportedHeaders } from "./unsupported.ts";

export function appendToPico(context: PicoContext, exchange: Exchange, name: string): MaybePromise<Response> {
  return context.bodies.readThen(exchange, (body) => append(context, exchange, name, body));
}

type DecodeContext = Pick<PicoContext, "work" | "queues">;
type SentRecords = readonly SentRecord[] | PackedRecords;

/** A parser for each batch format. */
interface BatchParsers<Records> {
  readonly json: (body: Uint8Array) => Steps<Records>;
  readonly binary: (body: Uint8Array) => Steps<Records>;
}

const DECODERS: BatchParsers<readonly SentRecord[]> = { json: picoJsonBatchSteps, binary: picoBinaryBatchSteps };
/** Cheaper, but only for an append to one stream: packed records cannot be routed by key. */
const PACKERS: BatchParsers<SentRecords> = {
  *json(body) {
    return (yield* packPicoJsonBatch(body)) ?? (yield* picoJsonBatchSteps(body));
  },
  *binary(body) {
    return (yield* packPicoBinaryBatch(body)) ?? (yield* picoBinaryBatchSteps(body));
  },
};

/** Decodes a body into records according to its content type. An empty body has no records, unless it stands for a payload. */
export function decodePicoBody(context: DecodeContext, headers: HeaderRecord, body: Uint8Array): MaybePromise<readonly SentRecord[]> {
  return decodeWith(DECODERS, context, headers, body);
}

function decodeWith<Records>(
  parsers: BatchParsers<Records>,
  context: DecodeContext,
  headers: HeaderRecord,
  body: Uint8Array,
): Promise<Records> | Records | readonly SentRecord[] {
  const recordHeaders = messageHeadersOf(context, headers);
  const ticket = headers[PICO_HEADERS.payload];
  if (ticket !== undefined && ticket !== "") {
    if (body.length > 0) throw invalidBody("body must be empty with Pico-Payload");
    return [{ key: keyOf(headers), headers: recordHeaders, body: null, ticket }];
  }
  if (body.length === 0) return [];
  const mime = mimeOf(headers["content-type"] ?? "");
  if (mime === PICO_JSON_BATCH_TYPE) return parseBody(context.work, body, parsers.json);
  if (mime === PICO_BINARY_BATCH_TYPE) return parseBody(context.work, body, parsers.binary);
  return [{ key: keyOf(headers), headers: recordHeaders, body }];
}

function keyOf(headers: HeaderRecord): Uint8Array | null {
  const key = headers[PICO_HEADERS.key];
  return key === undefined ? null : headerBytes(key);
}

function append(context: PicoContext, exchange: Exchange, name: string, body: Uint8Array): Promise<Response> {
  const { headers } = exchange;
  const trimSeq = readU64("header", PICO_HEADERS.trimSeq, headers[PICO_HEADERS.trimSeq]);
  if (trimSeq !== null) return trim(context, exchange, name, trimSeq, body);
  checkFields(picoAppendHeaders, headers);
  rejectUnsupportedHeaders(headers);
  rejectRetentionHeaders(headers);
  const request = readAppendRequest(headers, name);
  const attempt = (next: UndecodedAppend) => {
    const records = decodeWith(PACKERS, context, headers, body);
    return records instanceof Promise
      ? records.then((ready) => submit(context, exchange, next, ready))
      : submit(context, exchange, next, records);
  };
  // Do not capture the records in this callback: decoded, they can take 100 times the memory of the body.
  return appendInOrder(context, exchange, request, attempt).then((result) => {
    freeBuffer(body);
    return appendResponse(exchange, request.producer, result);
  });
}

function submit(context: PicoContext, exchange: Exchange, request: UndecodedAppend, records: SentRecords): Promise<AppendResult> {
  if (records.length === 0 && !request.close) {
    throw invalidBody("body holds no record; send one, or Pico-Closed: true to close the stream");
  }
  return !(records instanceof PackedRecords) && hasTickets(records)
    ? submitWithPayloads(context, exchange, request, records)
    : appendAndFree(context, request, records);
}

async function submitWithPayloads(
  context: PicoContext,
  exchange: Exchange,
  request: UndecodedAppend,
  records: readonly SentRecord[],
): Promise<AppendResult> {
  return context.service.append({ ...request, ...(await checkTickets(context, exchange, records)) });
}

function readAppendRequest(headers: HeaderRecord, name: string): UndecodedAppend {
  return {
    name,
    close: isFlagSet(headers[PICO_HEADERS.closed]),
    producer: readProducer(headers, PICO_HEADERS, U64_MAX),
    precondition: preconditionOf(headers),
    matchTail: readU64("header", PICO_HEADERS.matchSeq, headers[PICO_HEADERS.matchSeq]),
    streamSeq: null,
    mimeType: null,
  };
}

function appendResponse(exchange: Exchange, producer: AppendRequest["producer"], result: AppendResult): Response {
  const response = picoAck(exchange);
  const { headers } = response;
  headers.set("Pico-Next-Seq", String(result.nextOffset));
  if (result.startOffset !== null) headers.set("Pico-Start-Seq", String(result.startOffset));
  if (result.timestampMs !== null && result.startOffset !== null) headers.set("Pico-Timestamp", String(result.timestampMs));
  if (producer !== null) {
    headers.set("Pico-Producer-Epoch", String(producer.producerEpoch));
    headers.set("Pico-Producer-Seq", String(result.producerSeq ?? producer.seq));
  }
  if (result.isClosed) headers.set("Pico-Closed", "true");
  return response;
}

function trim(context: PicoContext, exchange: Exchange, name: string, offset: bigint, body: Uint8Array): Promise<Response> {
  exchange.operation = "trim";
  if (body.length > 0) throw invalidBody("body must be empty with Pico-Trim-Seq");
  return context.service
    .trim(name, offset, preconditionOf(exchange.headers))
    .then(({ startOffset }) => picoResponse(exchange, 200, null, { "cache-control": NO_STORE, "Pico-Start-Seq": String(startOffset) }));
}
