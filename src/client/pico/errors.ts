/** Errors of the Pico protocol (Pico 2): a JSON object, facts in headers, and some without a body. */
import { PICO_HEADERS as NAMES } from "../../protocol/wire/header-names.ts";
import type { StreamError, StreamErrorCode, StreamErrorFacts } from "../core/stream-error.ts";
import { codeByStatus, parseErrorBody, refusalError } from "../http/error-response.ts";
import { tryNumber } from "../http/headers.ts";
import type { Refusal } from "../http/transport.ts";

/** Codes on the wire that keep their names. `internal` of a 413 is told by its status. */
const WIRE_CODES: readonly string[] = [
  "bad_request",
  "schema_violation",
  "unauthenticated",
  "permission_denied",
  "fenced",
  "not_found",
  "gone",
  "conflict",
  "closed",
  "sequence_gap",
  "match_failed",
  "offset_gone",
  "capacity_exceeded",
  "method_not_allowed",
  "unavailable",
  "durability",
  "unknown_outcome",
] satisfies StreamErrorCode[];

export function picoError(refusal: Refusal): StreamError {
  const { request, status, headers, text } = refusal;
  // A gateway without a way to the server says 404 by itself. Every error of this protocol is `no-store`, with a body or without.
  if (status === 404 && !headers.get("cache-control")?.includes("no-store")) {
    const message = `${request.method} ${request.path}: answered with 404 by a gateway, or by another server than PicoMQ (no Cache-Control: no-store)`;
    return refusalError(refusal, { code: "unavailable", wireCode: "unavailable", message, facts: {} });
  }
  const body = parseErrorBody(text);
  const wireCode = typeof body.error === "string" ? body.error : codeByStatus(status);
  const code = isKnown(wireCode) ? wireCode : codeByStatus(status);
  // A Durable Streams listener that was given by mistake explains itself in plain text.
  const plainText = status === 400 && headers.get("content-type")?.startsWith("text/plain") ? text.trim() : "";
  const message = typeof body.message === "string" ? body.message : plainText;
  return refusalError(refusal, { code, wireCode, message, facts: readFacts(headers) });
}

function isKnown(code: string): code is StreamErrorCode {
  return WIRE_CODES.includes(code);
}

function readFacts(headers: Headers): StreamErrorFacts {
  const facts = {
    tail: tryNumber(headers, NAMES.nextSeq),
    start: tryNumber(headers, NAMES.startSeq),
    producerEpoch: tryNumber(headers, NAMES.producerEpoch),
    expectedSeq: tryNumber(headers, NAMES.expectedSeq),
    receivedSeq: tryNumber(headers, NAMES.receivedSeq),
  };
  return Object.fromEntries(Object.entries(facts).filter(([, value]) => value !== undefined));
}
