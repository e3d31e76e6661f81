/** Responses of the Durable Streams protocol: status codes, plain-text errors and stream state headers. */

import { closedAt } from "../../../lib/errors.ts";
import type { StreamInfo } from "../../../services/streams/stream-service.ts";
import { isServerFailure, type Rejection, rejectionHeadersOf, toRejection } from "../../../wire/error-table.ts";
import { DURABLE_STREAMS_HEADERS } from "../../../wire/header-names.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import { addSettingHeaders, settingHeaderList } from "../pipeline/setting-headers.ts";
import { withRepeatStatus } from "../routes/framework/repeats.ts";
import { preflightHeaders } from "../routes/preflight.ts";
import { allowedMethods, findRoute } from "../routes/table.ts";
import { padOffset } from "../server/etag.ts";
import type { Exchange, ResponseHeaders } from "../server/exchange.ts";
import { ACCEPTED_ENCODINGS } from "../server/request-decoder.ts";
import { type Body, buildAck, buildRedirect, buildResponse, NO_STORE } from "../server/response.ts";

const SETTING_HEADERS = settingHeaderList(DURABLE_STREAMS_HEADERS);
const ALLOWED_HEADERS = `content-type, authorization, If-Match, If-None-Match, Last-Event-ID, Stream-Create, Stream-Files, Stream-Seq, Stream-Expected-Offset, Stream-TTL, Stream-Expires-At, ${SETTING_HEADERS}, Stream-Closed, Stream-Forked-From, Stream-Fork-Offset, Stream-Fork-Sub-Offset, Producer-Id, Producer-Epoch, Producer-Seq, Pico-Read, Stream-Partitions, Stream-Segments`;
const EXPOSED_HEADERS = `Stream-Next-Offset, Stream-Cursor, Stream-Up-To-Date, Stream-Closed, Stream-TTL, Stream-Expires-At, ${SETTING_HEADERS}, Stream-SSE-Data-Encoding, Producer-Epoch, Producer-Seq, Producer-Expected-Seq, Producer-Received-Seq, Pico-Producer-Forgotten, Pico-Read, Pico-Limit, Pico-Subcode, Pico-Stream-Tag, Stream-Partitions, Stream-Segments, Stream-Partition, Stream-Segment, Stream-Next-Segments, Stream-Topic-Version, etag, content-type, location, retry-after`;

export function durableStreamsResponse(exchange: Exchange, status: number, body: Body, head: ResponseHeaders): Response {
  return buildResponse(exchange, status, body, head, EXPOSED_HEADERS);
}

export function durableStreamsAck(exchange: Exchange, status: 200 | 204): Response {
  return buildAck(exchange, status, EXPOSED_HEADERS);
}

export function durableStreamsRedirect(exchange: Exchange, location: string): Response {
  return buildRedirect(exchange, location, EXPOSED_HEADERS);
}

export function durableStreamsOptions(exchange: Exchange): Response {
  return durableStreamsResponse(exchange, 204, null, preflightHeaders(exchange, ALLOWED_HEADERS, EXPOSED_HEADERS));
}

/** Converts any error to a response. Failures of the server are logged with their cause. */
export function durableStreamsError(exchange: Exchange, error: unknown, log: ProtocolContext["log"]): Response {
  const route = findRoute("durableStreams", exchange, null)?.route;
  const rejection = staleOffsetAsConflict(exchange, closeFirst(withRepeatStatus(toRejection(error), route, exchange)));
  // A deleted stream that still has forks conflicts with recreating or forking it (Durable Streams protocol, section 4.2).
  const status = rejection.errorCode === "gone" && exchange.method === "PUT" ? 409 : rejection.status;
  if (isServerFailure(rejection)) log.error("request failed", { method: exchange.method, path: exchange.rawPath, error });
  const head: ResponseHeaders = { "cache-control": NO_STORE, ...errorHeaders(exchange, rejection), ...rejectionHeadersOf(rejection) };
  if (exchange.method === "HEAD") return durableStreamsResponse(exchange, status, null, head);
  if (status === 503) {
    head["content-type"] = "application/json";
    return durableStreamsResponse(exchange, status, JSON.stringify({ error: rejection.code, message: rejection.message }), head);
  }
  head["content-type"] = "text/plain; charset=utf-8";
  return durableStreamsResponse(exchange, status, rejection.message, head);
}

/** On a closed stream a producer gets the `closed` error, whatever its sequence (section 5.2.1). */
function closeFirst(rejection: Rejection): Rejection {
  const { closedAt: tail } = rejection.details;
  return typeof tail === "number" ? toRejection(closedAt(tail)) : rejection;
}

/** A stale `Stream-Expected-Offset` gets 409. `If-Match` fails with the same code, but without a tail, and keeps its 412. */
function staleOffsetAsConflict({ headers }: Exchange, rejection: Rejection): Rejection {
  const expected = headers[DURABLE_STREAMS_HEADERS.expectedOffset];
  const { tail } = rejection.details;
  if (rejection.errorCode !== "match_failed" || expected === undefined || typeof tail !== "number") return rejection;
  const problem = `Stream-Expected-Offset failed: the stream's next offset is ${padOffset(tail)}, not ${expected}`;
  return { ...rejection, status: 409, message: `${problem}; read the new records before retrying` };
}

/** The headers that describe a stream's state, sent in response to PUT and HEAD. */
export function streamHeaders(info: StreamInfo): ResponseHeaders {
  const head: ResponseHeaders = {
    "content-type": info.settings.contentType,
    "cache-control": NO_STORE,
    "Stream-Next-Offset": padOffset(info.nextOffset),
  };
  addSettingHeaders(head, info.settings, DURABLE_STREAMS_HEADERS);
  if (info.isClosed) head["Stream-Closed"] = "true";
  return head;
}

function errorHeaders(exchange: Exchange, { errorCode, details }: Rejection): ResponseHeaders {
  const head: ResponseHeaders = {};
  switch (errorCode) {
    case "closed":
      return { "Stream-Closed": "true", ...tailConflictHeaders(exchange, details.tail) };
    case "match_failed":
      return details.tail === undefined ? head : tailConflictHeaders(exchange, details.tail);
    case "bad_request":
    case "sequence_gap":
    case "stale_sequence":
      if (details.expected === undefined) break;
      head["Producer-Expected-Seq"] = String(details.expected);
      head["Producer-Received-Seq"] = String(details.received);
      if (details.mayBeForgotten === true) head["Pico-Producer-Forgotten"] = "true";
      break;
    case "fenced":
      head["Producer-Epoch"] = String(details.producerEpoch);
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

/** The headers of a 409 that is due to the stream's tail, and not to the producer's sequence. */
function tailConflictHeaders({ headers }: Exchange, tail: unknown): ResponseHeaders {
  const head: ResponseHeaders = {};
  if (typeof tail === "number") head["Stream-Next-Offset"] = padOffset(tail);
  // The official producer treats every 409 as a gap. Without these headers it assumes that the gap starts at 0 and retries forever.
  if (headers["producer-seq"] !== undefined) {
    head["Producer-Expected-Seq"] = headers["producer-seq"];
    head["Producer-Received-Seq"] = headers["producer-seq"];
  }
  return head;
}
