/**
 * Parses Durable Streams error responses. The status determines the error, headers add details, and the body is plain text
 * (PicoMQ's 503 has a JSON body, as on a Pico listener). `code` uses the Pico names so that programs can handle both protocols
 * alike; `wireCode` is the name that other Durable Streams clients use.
 */
import { DURABLE_STREAMS_HEADERS as NAMES } from "../../wire/header-names.ts";
import type { StreamError, StreamErrorCode, StreamErrorFacts } from "../core/errors/stream-error.ts";
import { codeByStatus, parseErrorBody, toStreamError } from "../http/error-response.ts";
import { readFlag, tryNumber } from "../http/headers.ts";
import { type ErrorResponse, isRead } from "../http/transport.ts";

/** The names that other Durable Streams clients use. Any other code is `request_failed`. */
const WIRE_CODES: Partial<Readonly<Record<StreamErrorCode, string>>> = {
  bad_request: "bad_request",
  unauthenticated: "unauthenticated",
  permission_denied: "permission_denied",
  fenced: "stale_epoch",
  not_found: "not_found",
  closed: "closed",
  sequence_gap: "sequence_conflict",
  conflict: "conflict",
  gone: "offset_gone",
  offset_gone: "offset_gone",
};

export function durableStreamsError(response: ErrorResponse): StreamError {
  const facts = readDetails(response.headers);
  const code = codeOf(response, facts);
  return toStreamError(response, { code, wireCode: WIRE_CODES[code] ?? "request_failed", message: messageOf(response.text), facts });
}

function codeOf({ request, status, headers }: ErrorResponse, facts: StreamErrorFacts): StreamErrorCode {
  switch (status) {
    case 403:
      return facts.producerEpoch === undefined ? "permission_denied" : "fenced";
    case 409:
      if (readFlag(headers, NAMES.closed)) return "closed";
      return facts.expectedSeq === undefined ? "conflict" : "sequence_gap";
    case 410:
      // A trimmed offset and a deleted fork source both return 410. Only a read from a given offset can mean the former.
      return request.method === "GET" && !/[?&]offset=-1(&|$)/.test(request.path) ? "offset_gone" : "gone";
    case 500:
      // The response does not distinguish an unknown outcome from other failures, so assume it for every write.
      return isRead(request) ? "internal" : "unknown_outcome";
    default:
      return codeByStatus(status);
  }
}

function readDetails(headers: Headers): StreamErrorFacts {
  const facts = {
    tail: headers.get(NAMES.nextOffset) ?? undefined,
    producerEpoch: tryNumber(headers, NAMES.producerEpoch),
    expectedSeq: tryNumber(headers, NAMES.expectedSeq),
    receivedSeq: tryNumber(headers, NAMES.receivedSeq),
    isProducerForgotten: readFlag(headers, NAMES.producerForgotten) || undefined,
  };
  return Object.fromEntries(Object.entries(facts).filter(([, value]) => value !== undefined));
}

function messageOf(text: string): string {
  const { message } = parseErrorBody(text);
  return typeof message === "string" ? message : text.trim();
}
