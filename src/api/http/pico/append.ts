/** `POST /{name}`: append, close and trim. */

import { PackedRecords } from "../../../engine/records/packed-records.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { invalidBody } from "../../../lib/errors.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import type { SentRecord } from "../../../services/payloads/payload-service.ts";
import { resultAt } from "../../../services/streams/sessions/sender-rule.ts";
import type { AppendRequest, AppendResult } from "../../../services/streams/stream-service.ts";
import { isFlagSet } from "../../../wire/field-schemas.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import { checkFields } from "../../../wire/schema-check.ts";
import { readSelector } from "../../../wire/topic-headers.ts";
import { auditRequest } from "../access/audit.ts";
import { appendOrCreate, asksToCreate } from "../pipeline/create-on-append.ts";
import { appendAndFree, appendInOrder, type UndecodedAppend } from "../pipeline/ordered-append.ts";
import { checkTickets, hasTickets } from "../pipeline/payload-records.ts";
import type { Exchange, HeaderRecord } from "../server/exchange.ts";
import { queryOf } from "../server/exchange.ts";
import { readU64 } from "../server/header-values.ts";
import { preconditionOf } from "../server/preconditions.ts";
import { NO_STORE } from "../server/response.ts";
import type { PicoContext } from "./context.ts";
import { readImpliedCreate } from "./create.ts";
import { mayBeEmpty } from "./plain/framing.ts";
import { readStamp } from "./queue-source.ts";
import { picoAck, picoResponse } from "./responses.ts";
import { picoAppendHeaders } from "./schemas.ts";
import { packPicoBody, type SentRecords } from "./sent-records.ts";
import { rejectRetentionHeaders, rejectUnsupportedHeaders } from "./unsupported.ts";

export function appendToPico(context: PicoContext, exchange: Exchange, name: string): MaybePromise<Response> {
  return context.bodies.readThen(exchange, (body) => append(context, exchange, name, body));
}

function append(context: PicoContext, exchange: Exchange, name: string, body: Uint8Array): Promise<Response> {
  const { headers } = exchange;
  const trimSeq = readU64("header", PICO_HEADERS.trimSeq, headers[PICO_HEADERS.trimSeq]);
  if (trimSeq !== null) return trim(context, exchange, name, trimSeq, body);
  checkFields(picoAppendHeaders, headers);
  rejectUnsupportedHeaders(headers);
  rejectRetentionHeaders(headers);
  const request = readAppendRequest(headers, name, readStamp(exchange));
  const attempt = (next: UndecodedAppend) => {
    const records = packPicoBody(context, exchange, name, body);
    return records instanceof Promise
      ? records.then((ready) => submit(context, exchange, next, ready))
      : submit(context, exchange, next, records);
  };
  const appended = asksToCreate(exchange, PICO_HEADERS)
    ? appendOrCreate(context.service, exchange, readImpliedCreate(exchange, name), () => appendInOrder(context, exchange, request, attempt))
    : appendInOrder(context, exchange, request, attempt);
  // Do not capture the records in this callback: decoded, they can take 100 times the memory of the body.
  return appended.then((result) => {
    freeBuffer(body);
    const original = result.positions?.[0];
    return appendResponse(exchange, request.producer, original === undefined ? result : resultAt(original, result));
  });
}

function submit(context: PicoContext, exchange: Exchange, request: UndecodedAppend, records: SentRecords): Promise<AppendResult> {
  if (records.length === 0 && !request.close) {
    if (request.producer === null && request.matchTail === null && mayBeEmpty(exchange)) return appendNothing(context, request);
    throw invalidBody("body holds no record; send one, or Pico-Closed: true to close the stream");
  }
  return !(records instanceof PackedRecords) && hasTickets(records)
    ? submitWithPayloads(context, exchange, request, records)
    : appendAndFree(context, request, records);
}

async function appendNothing({ service }: PicoContext, { name, precondition }: UndecodedAppend): Promise<AppendResult> {
  const info = await service.head(name);
  precondition?.(info);
  return {
    kind: "appended",
    startOffset: null,
    nextOffset: info.nextOffset,
    timestampMs: null,
    isClosed: info.isClosed,
    producerSeq: null,
  };
}

async function submitWithPayloads(
  context: PicoContext,
  exchange: Exchange,
  request: UndecodedAppend,
  records: readonly SentRecord[],
): Promise<AppendResult> {
  return context.service.append({ ...request, ...(await checkTickets(context, exchange, records)) });
}

function readAppendRequest(headers: HeaderRecord, name: string, producer: AppendRequest["producer"]): UndecodedAppend {
  return {
    name,
    close: isFlagSet(headers[PICO_HEADERS.closed]),
    producer,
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
  // `name` may be the hidden one of a topic's segment.
  const selector = exchange.topicId === null ? null : readSelector(queryOf(exchange));
  const detail = `${selector === null ? "" : `${selector.parameter} ${selector.id} `}below offset ${offset}`;
  const act = { act: "trim", name: exchange.name ?? name, detail } as const;
  return auditRequest(context, "pico", exchange, [act], () => context.service.trim(name, offset, preconditionOf(exchange.headers))).then(
    ({ startOffset }) => picoResponse(exchange, 200, null, { "cache-control": NO_STORE, "Pico-Start-Seq": String(startOffset) }),
  );
}
