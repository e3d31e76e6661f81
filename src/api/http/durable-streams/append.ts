/** `POST {stream}`: append and close (Durable Streams protocol, sections 5.2 and 5.3). */

import type { NewRecords } from "../../../engine/records/packed-records.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { type Clock, sleep } from "../../../lib/clock.ts";
import { mimeOf } from "../../../lib/encoding/mime.ts";
import { invalidBody, isPicoError, PicoError } from "../../../lib/errors.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import type { AppendRequest, AppendResult } from "../../../services/streams/stream-service.ts";
import { isFlagSet } from "../../../wire/field-schemas.ts";
import { DURABLE_STREAMS_HEADERS } from "../../../wire/header-names.ts";
import { checkFields } from "../../../wire/schema-check.ts";
import { appendOrCreate, asksToCreate } from "../pipeline/create-on-append.ts";
import { appendAndFree, appendInOrder, type UndecodedAppend } from "../pipeline/ordered-append.ts";
import { parseExpectedOffset } from "../server/durable-streams-offset.ts";
import { padOffset } from "../server/etag.ts";
import type { Exchange, HeaderRecord } from "../server/exchange.ts";
import { readProducer } from "../server/header-values.ts";
import { preconditionOf } from "../server/preconditions.ts";
import type { DurableStreamsContext } from "./context.ts";
import { readImpliedCreate } from "./create.ts";
import { durableStreamsAck } from "./responses.ts";
import { durableStreamsAppendHeaders } from "./schemas.ts";
import { recordsOf } from "./sent-records.ts";

/** Producer epochs and sequences must be exact in JavaScript clients (section 5.2.1). */
const PRODUCER_NUMBER_MAX = BigInt(Number.MAX_SAFE_INTEGER);
/** If its stream was deleted and created again, an official producer retries the gap forever and without a pause. */
const UNKNOWN_PRODUCER_DELAY_MS = 100;

export function appendToDurableStream(context: DurableStreamsContext, exchange: Exchange, name: string): MaybePromise<Response> {
  return context.bodies.readThen(exchange, (body) => append(context, exchange, name, body));
}

function append(context: DurableStreamsContext, exchange: Exchange, name: string, body: Uint8Array): Promise<Response> {
  checkFields(durableStreamsAppendHeaders, exchange.headers);
  const request = readAppendRequest(exchange.headers, name, body);
  const attempt = (next: UndecodedAppend) => {
    const records = request.mimeType === null ? [] : recordsOf(context, exchange, body, request.mimeType);
    return records instanceof Promise ? records.then((ready) => submit(context, next, ready)) : submit(context, next, records);
  };
  const appended = asksToCreate(exchange, DURABLE_STREAMS_HEADERS)
    ? appendOrCreate(context.service, exchange, readImpliedCreate(exchange.headers, name), () =>
        appendInOrder(context, exchange, request, attempt),
      )
    : appendInOrder(context, exchange, request, attempt);
  // The callback does not refer to the records, so they can be collected while the append waits for the WAL.
  return appended.then((done) => {
    freeBuffer(body);
    return appendResponse(exchange, request.producer, done);
  });
}

function submit(context: DurableStreamsContext, request: UndecodedAppend, records: NewRecords): Promise<AppendResult> {
  if (request.mimeType !== null && records.length === 0) throw emptyArray();
  const result = appendAndFree(context, request, records);
  return request.producer === null ? result : result.catch((error: unknown) => rethrowUnknownProducerAsGap(context.clock, error));
}

export function emptyArray(): PicoError {
  return invalidBody("body is an empty array: nothing to append");
}

/** A new producer's second batch can overtake its first. The official clients retry a gap, but drop a batch that gets 400. */
async function rethrowUnknownProducerAsGap(clock: Clock, error: unknown): Promise<never> {
  if (!isPicoError(error, "bad_request") || error.details.isUnknownProducer !== true) throw error;
  return rethrowAsGap(clock, error);
}

export async function rethrowAsGap(clock: Clock, error: PicoError): Promise<never> {
  await sleep(clock, UNKNOWN_PRODUCER_DELAY_MS);
  throw new PicoError("sequence_gap", error.message, error.details);
}

export function readAppendRequest(headers: HeaderRecord, name: string, body: Uint8Array): UndecodedAppend {
  const close = isFlagSet(headers[DURABLE_STREAMS_HEADERS.closed]);
  const contentType = headers["content-type"];
  const expectedOffset = headers[DURABLE_STREAMS_HEADERS.expectedOffset];
  const hasBody = body.length > 0;
  if (!hasBody && !close) {
    throw invalidBody("body is empty; send data, or Stream-Closed: true to close the stream");
  }
  if (hasBody && (contentType === undefined || contentType === "")) {
    throw new PicoError("bad_request", "header Content-Type is missing", { what: "content-type" });
  }
  return {
    name,
    close,
    producer: readProducer(headers, DURABLE_STREAMS_HEADERS, PRODUCER_NUMBER_MAX),
    precondition: preconditionOf(headers),
    matchTail: expectedOffset === undefined ? null : parseExpectedOffset(expectedOffset),
    streamSeq: headers[DURABLE_STREAMS_HEADERS.seq] ?? null,
    // A close without data ignores the content type, which some HTTP libraries add by default (section 5.2).
    mimeType: hasBody ? mimeOf(contentType ?? "") : null,
  };
}

function appendResponse(exchange: Exchange, producer: AppendRequest["producer"], result: AppendResult): Response {
  // For a producer, the status distinguishes newly appended data (200) from a duplicate (204); see section 5.2.1.
  const isNewData = producer !== null && result.kind === "appended" && result.startOffset !== null;
  const response = durableStreamsAck(exchange, isNewData ? 200 : 204);
  const { headers } = response;
  headers.set("Stream-Next-Offset", padOffset(result.nextOffset));
  if (result.isClosed) headers.set("Stream-Closed", "true");
  if (producer !== null) {
    headers.set("Producer-Epoch", String(producer.producerEpoch));
    headers.set("Producer-Seq", String(result.producerSeq ?? producer.seq));
  }
  return response;
}
