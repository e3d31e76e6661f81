/** Responses of the Pico protocol: JSON errors, CORS header lists and stream state headers. */

import { PicoError } from "../../../lib/errors.ts";
import type { StreamInfo } from "../../../services/streams/stream-service.ts";
import { PartlyStoredError } from "../../../services/topics/partly-stored.ts";
import { isServerFailure, type Rejection, rejectionHeadersOf, toRejection } from "../../../wire/error-table.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import { describePartsByField } from "../codec/stored-parts.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import { addSettingHeaders, settingHeaderList } from "../pipeline/setting-headers.ts";
import { withRepeatStatus } from "../routes/framework/repeats.ts";
import { preflightHeaders } from "../routes/preflight.ts";
import { allowedMethods, findRoute } from "../routes/table.ts";
import type { Exchange, ResponseHeaders } from "../server/exchange.ts";
import { ACCEPTED_ENCODINGS } from "../server/request-decoder.ts";
import { type Body, buildAck, buildRedirect, buildResponse, NO_STORE } from "../server/response.ts";

const SETTING_HEADERS = settingHeaderList(PICO_HEADERS);
const ALLOWED_HEADERS = `content-type, authorization, If-Match, If-None-Match, If-Range, Range, Last-Event-ID, Pico-Create, Pico-Content-Type, Pico-Files, Pico-Key, Pico-Event-Time, Pico-Delay-Ms, Pico-Message-Id, Pico-Priority, Pico-Payload, Pico-Match-Seq, Pico-Trim-Seq, Pico-TTL, Pico-Expires-At, ${SETTING_HEADERS}, Pico-Closed, Pico-Producer-Id, Pico-Producer-Epoch, Pico-Producer-Seq, Pico-Read, Pico-Partitions, Pico-Segments`;
const EXPOSED_HEADERS = `Pico-Start-Seq, Pico-Next-Seq, Pico-Skipped, Pico-Payload-Count, Pico-Thinned-Seq, Pico-Timestamp, Pico-Cursor, Pico-Up-To-Date, Pico-Closed, Pico-TTL, Pico-Expires-At, ${SETTING_HEADERS}, Pico-Producer-Epoch, Pico-Producer-Seq, Pico-Expected-Seq, Pico-Received-Seq, Pico-Producer-Forgotten, Pico-Read, Pico-Limit, Pico-Subcode, Pico-Stream-Tag, Pico-Partitions, Pico-Segments, Pico-Partition, Pico-Segment, Pico-Next-Segments, Pico-Topic-Version, Pico-Position, Pico-Partial, etag, content-type, location, retry-after, content-range, accept-ranges, content-disposition`;

export function picoResponse(exchange: Exchange, status: number, body: Body, head: ResponseHeaders): Response {
  return buildResponse(exchange, status, body, head, EXPOSED_HEADERS);
}

export function picoAck(exchange: Exchange): Response {
  return buildAck(exchange, 200, EXPOSED_HEADERS);
}

export function picoRedirect(exchange: Exchange, location: string): Response {
  return buildRedirect(exchange, location, EXPOSED_HEADERS);
}

export function picoOptions(exchange: Exchange): Response {
  return picoResponse(exchange, 204, null, preflightHeaders(exchange, ALLOWED_HEADERS, EXPOSED_HEADERS));
}

/** Converts any error to a response. Failures of the server are logged with their cause. */
export function picoError(exchange: Exchange, error: unknown, log: ProtocolContext["log"]): Response {
  const rejection = picoRejection(exchange, error);
  if (isServerFailure(rejection)) log.error("request failed", { method: exchange.method, path: exchange.rawPath, error });
  const head: ResponseHeaders = { "cache-control": NO_STORE, ...errorHeaders(exchange, rejection), ...rejectionHeadersOf(rejection) };
  if (isBodyless(exchange, rejection)) return picoResponse(exchange, rejection.status, null, head);
  head["content-type"] = "application/json";
  const nextSeq = rejection.details.tail;
  const hasNextSeq = typeof nextSeq === "number" && rejection.errorCode !== "offset_gone";
  const { position, erasureId } = rejection.details;
  const parts = error instanceof PartlyStoredError ? describePartsByField(error.parts, error.topic) : undefined;
  const details = { ...(hasNextSeq ? { next_seq: nextSeq } : {}), position, parts, erasure_id: erasureId };
  const body = { error: rejection.code, message: rejection.message, ...details };
  return picoResponse(exchange, rejection.status, JSON.stringify(body), head);
}

/** A deleted stream that still has forks is 410, except that recreating it is a conflict. Groups have their own code for a 503. */
function picoRejection(exchange: Exchange, error: unknown): Rejection {
  const match = findRoute("pico", exchange, null);
  const rejection = withRepeatStatus(toRejection(error), match?.route, exchange);
  if (rejection.status === 503) return { ...rejection, code: match?.family.unavailableCode ?? rejection.code };
  return rejection.errorCode === "gone" && exchange.method === "PUT" ? { ...rejection, status: 409 } : rejection;
}

/** The headers that describe a stream's state, sent in response to PUT and HEAD. */
export function stateHeaders(info: StreamInfo): ResponseHeaders {
  const head: ResponseHeaders = {
    "content-type": info.settings.contentType,
    "cache-control": NO_STORE,
    "Pico-Start-Seq": String(info.startOffset),
    "Pico-Next-Seq": String(info.nextOffset),
  };
  addSettingHeaders(head, info.settings, PICO_HEADERS);
  if (info.thinnedTo !== undefined) head["Pico-Thinned-Seq"] = String(info.thinnedTo);
  if (info.isClosed) head["Pico-Closed"] = "true";
  return head;
}

/** A response to HEAD has no body. Nor does a 404 to the DELETE of a stream, or one from `bodylessNotFound`. */
function isBodyless(exchange: Exchange, rejection: Rejection): boolean {
  if (exchange.method === "HEAD") return true;
  if (rejection.status !== 404 || findRoute("pico", exchange, null) !== null) return false;
  return exchange.method === "DELETE" || rejection.details.bodyless === true;
}

/** `not_found` without a body. */
export function bodylessNotFound(): PicoError {
  return new PicoError("not_found", "no such stream", { bodyless: true });
}

function errorHeaders(exchange: Exchange, { errorCode, details }: Rejection): ResponseHeaders {
  const head: ResponseHeaders = {};
  if (details.tail !== undefined && errorCode !== "offset_gone") head["Pico-Next-Seq"] = String(details.tail);
  if (details.isPartial === true) head["Pico-Partial"] = "true";
  if (details.partitions !== undefined) head["Pico-Partitions"] = String(details.partitions);
  switch (errorCode) {
    case "closed":
      head["Pico-Closed"] = "true";
      break;
    case "bad_request":
    case "sequence_gap":
    case "stale_sequence":
      if (details.expected === undefined) break;
      head["Pico-Expected-Seq"] = String(details.expected);
      head["Pico-Received-Seq"] = String(details.received);
      if (details.mayBeForgotten === true) head["Pico-Producer-Forgotten"] = "true";
      break;
    case "fenced":
      if (details.producerEpoch !== undefined) head["Pico-Producer-Epoch"] = String(details.producerEpoch);
      break;
    case "offset_gone":
      if (details.position === undefined) head["Pico-Start-Seq"] = String(details.start);
      else head["Pico-Position"] = String(details.position);
      break;
    case "unsupported_encoding":
      head["accept-encoding"] = ACCEPTED_ENCODINGS;
      break;
    case "method_not_allowed":
      head.allow = allowedMethods(exchange);
      break;
    default:
      break;
  }
  return head;
}
