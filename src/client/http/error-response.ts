/** Error handling shared by both protocols: chooses the code and decides whether to retry. */

import { tryParseObject } from "../../lib/encoding/json-value.ts";
import { SUBCODE_HEADER } from "../../wire/header-names.ts";
import { StreamError, type StreamErrorCode, type StreamErrorFacts } from "../core/errors/stream-error.ts";
import { type ErrorResponse, isRead } from "./transport.ts";

/** Fallback codes for responses that carry only a status. */
const CODES_BY_STATUS: Readonly<Record<number, StreamErrorCode>> = {
  400: "bad_request",
  401: "unauthenticated",
  403: "permission_denied",
  404: "not_found",
  405: "method_not_allowed",
  409: "conflict",
  410: "gone",
  412: "match_failed",
  413: "payload_too_large",
  429: "capacity_exceeded",
  500: "internal",
  502: "unavailable",
  503: "unavailable",
  504: "unavailable",
};

/** The statuses with which a server of either protocol rejects a request before it has any effect. */
const REJECTION_STATUSES: readonly number[] = [400, 403, 404, 405, 409, 410, 412, 415, 422];
/** These turn a request away for its credentials, its size or its rate, which a gateway too does before it forwards the request. */
const ADMISSION_STATUSES: readonly number[] = [401, 411, 413, 414, 429, 431];
/** A gateway has stopped waiting, possibly after it forwarded the request. */
const GATEWAY_TIMEOUT_STATUSES: readonly number[] = [408, 499];
/** The codes in a node's 503. A gateway's may be JSON with an `error` too. */
const UNAVAILABLE_CODES: readonly unknown[] = ["unavailable", "coordinator_unavailable"];

const BODY_TOO_LARGE =
  "the body is too large for a proxy; send less at a time, upload a large body as a payload, or raise the proxy's limit";
const HEADERS_TOO_LARGE =
  "the request's headers are too large for the node or a proxy; if the token is a provider's, set that up to send fewer roles";

export function codeByStatus(status: number): StreamErrorCode {
  // Cloudflare uses these statuses when the origin server is unreachable or does not respond.
  if (status >= 520 && status <= 530) return "unavailable";
  return CODES_BY_STATUS[status] ?? "request_failed";
}

/** An error response as parsed by one of the protocols. */
export interface ParsedError {
  readonly code: StreamErrorCode;
  readonly wireCode: string;
  /** Empty if the server sent no message. */
  readonly message: string;
  readonly facts: StreamErrorFacts;
  /** True if the response lacks the marks of the protocol's own errors. @default false */
  readonly isFromGateway?: boolean;
}

/** Parses a JSON error body. Returns an empty object for anything else, such as a gateway's error page. */
export function parseErrorBody(text: string): Readonly<Record<string, unknown>> {
  return tryParseObject(text) ?? {};
}

export function toStreamError(response: ErrorResponse, parsed: ParsedError): StreamError {
  const { request, status, retryAfterMs } = response;
  const { code, wireCode } = parsed;
  const subcode = response.headers.get(SUBCODE_HEADER);
  const facts = subcode === null ? parsed.facts : { ...parsed.facts, subcode };
  const isOutcomeUnknown = !isRead(request) && !provesNoEffect(response, parsed);
  const mayPass = isTransient(request.method, code, subcode, retryAfterMs) || GATEWAY_TIMEOUT_STATUSES.includes(status);
  const message = parsed.message === "" ? describeStatus(response) : parsed.message;
  return new StreamError(code, message, {
    status,
    wireCode,
    address: response.address,
    facts: retryAfterMs === undefined ? facts : { ...facts, retryAfterMs },
    isRetryable: mayPass && (request.isRepeatable || !isOutcomeUnknown),
    isOutcomeUnknown,
  });
}

/** Any other response may follow a write that was stored, because a gateway can send it after it has forwarded the request. */
function provesNoEffect(response: ErrorResponse, { facts, isFromGateway = false }: ParsedError): boolean {
  if (facts.isPartial === true) return false;
  if (ADMISSION_STATUSES.includes(response.status) || isOwnUnavailable(response)) return true;
  return REJECTION_STATUSES.includes(response.status) && !isFromGateway;
}

/** For a response without a message, such as any response to `HEAD`. */
function describeStatus({ request: { method, path }, status }: ErrorResponse): string {
  if (status === 401) return `${method} ${path} needs a valid token`;
  if (status === 413) return `${method} ${path}: ${BODY_TOO_LARGE}`;
  if (status === 431) return `${method} ${path}: ${HEADERS_TOO_LARGE}`;
  if (status === 403 && method === "HEAD") {
    const name = decodeURIComponent(path.split("?")[0] ?? "");
    return `the token does not allow head on ${path}; it needs the operation head and the stream ${JSON.stringify(name)}`;
  }
  return `${method} ${path}: failed with status ${status}`;
}

/** Recognizes a 503 sent by PicoMQ itself, on either listener. It is sent before any work is done. */
function isOwnUnavailable({ status, retryAfterMs, text }: ErrorResponse): boolean {
  return status === 503 && retryAfterMs !== undefined && UNAVAILABLE_CODES.includes(parseErrorBody(text).error);
}

function isTransient(method: string, code: StreamErrorCode, subcode: string | null, retryAfterMs: number | undefined): boolean {
  switch (code) {
    case "unavailable":
    case "durability":
    case "unknown_outcome":
      return true;
    // For a read, a conflict without a subcode means that the stream moved to another node during the request.
    case "conflict":
      return method === "GET" && subcode === null;
    // A per-stream limit stays exceeded. A rate limit is temporary and comes with `Retry-After`.
    case "capacity_exceeded":
      return retryAfterMs !== undefined;
    default:
      return false;
  }
}
