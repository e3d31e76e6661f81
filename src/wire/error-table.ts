/**
 * Maps every error code to its HTTP status and wire code. The wire codes belong to the Pico protocol and are never renamed.
 * `docs/reference/errors.md` explains them.
 */

import { type ErrorCode, type ErrorDetails, invalidBody, isPicoError, PicoError } from "../lib/errors.ts";
import { LIMIT_HEADER, SUBCODE_HEADER } from "./header-names.ts";

export interface WireError {
  readonly status: number;
  /** The `error` field of a Pico response. Durable Streams clients derive their code from the status. */
  readonly code: string;
  /** True if the message is sent to the client. Otherwise the client gets a generic message. */
  readonly isMessageExposed: boolean;
}

const exposed = (status: number, code: string): WireError => ({ status, code, isMessageExposed: true });
const masked = (status: number, code: string): WireError => ({ status, code, isMessageExposed: false });

/** Both protocols use these statuses, except that `gone` becomes 409 for a PUT, because the name is still in use. */
export const WIRE_ERRORS: Readonly<Record<ErrorCode, WireError>> = {
  bad_request: exposed(400, "bad_request"),
  not_found: exposed(404, "not_found"),
  gone: exposed(410, "gone"),
  conflict: exposed(409, "conflict"),
  protected: exposed(409, "protected"),
  closed: exposed(409, "closed"),
  sequence_gap: exposed(409, "sequence_gap"),
  stale_sequence: exposed(409, "stale_sequence"),
  fenced: exposed(403, "fenced"),
  unknown_member: exposed(404, "unknown_member"),
  illegal_generation: exposed(409, "illegal_generation"),
  inconsistent_protocol: exposed(409, "inconsistent_protocol"),
  rebalance_in_progress: exposed(409, "rebalance_in_progress"),
  match_failed: exposed(412, "match_failed"),
  stream_seq_conflict: exposed(409, "conflict"),
  content_type_mismatch: exposed(409, "conflict"),
  offset_gone: exposed(410, "offset_gone"),
  capacity_exceeded: exposed(429, "capacity_exceeded"),
  rate_limited: exposed(429, "rate_limited"),
  // The Pico protocol specifies this code for an oversized body.
  payload_too_large: exposed(413, "internal"),
  payload_mismatch: exposed(422, "payload_mismatch"),
  payload_missing: exposed(409, "payload_missing"),
  payload_exists: exposed(412, "payload_exists"),
  invalid_ticket: exposed(403, "invalid_ticket"),
  expired_ticket: exposed(403, "expired_ticket"),
  foreign_ticket: exposed(403, "foreign_ticket"),
  unsupported_encoding: exposed(415, "unsupported_encoding"),
  method_not_allowed: exposed(405, "method_not_allowed"),
  unauthenticated: exposed(401, "unauthenticated"),
  permission_denied: exposed(403, "permission_denied"),
  forbidden_origin: exposed(403, "permission_denied"),
  unavailable: exposed(503, "unavailable"),
  durability: exposed(500, "durability"),
  unknown_outcome: exposed(500, "unknown_outcome"),
  internal: masked(500, "internal"),
  storage_failed: masked(503, "unavailable"),
  storage_full: masked(503, "unavailable"),
  database_failed: masked(503, "unavailable"),
  // The message names the corrupt object, which the operator needs to know.
  corrupt: exposed(500, "internal"),
  incompatible: exposed(500, "internal"),
  fenced_node: masked(503, "unavailable"),
  locked: masked(500, "internal"),
  settings: masked(500, "internal"),
};

/** Replaces the 500 of `durability` and `unknown_outcome` if the request's route is safe to repeat. */
export const REPEAT_STATUS = 504;

/** The messages that replace those not meant for clients, by status. */
const GENERIC_MESSAGES: Readonly<Record<number, string>> = {
  500: "the server failed; its log has the cause",
  503: "the server is temporarily unavailable; try again",
};

export interface Rejection extends WireError {
  readonly errorCode: ErrorCode;
  readonly message: string;
  readonly details: ErrorDetails;
}

/** Converts any thrown value to its wire form. Anything other than a `PicoError` becomes `internal`. */
export function toRejection(error: unknown): Rejection {
  if (isAbortedUpload(error)) return toRejection(invalidBody("the upload ended early; nothing was stored"));
  if (!isPicoError(error)) return { ...WIRE_ERRORS.internal, errorCode: "internal", message: GENERIC_MESSAGES[500] ?? "", details: {} };
  const wire = WIRE_ERRORS[error.code];
  const message = wire.isMessageExposed ? error.message : (GENERIC_MESSAGES[wire.status] ?? "");
  return { ...wire, errorCode: error.code, message, details: error.details };
}

/** Returns the error to report for a request that may have had an effect. A 503 would claim that it has had none. */
export function afterPossibleEffect(error: PicoError): PicoError {
  const { status, message } = toRejection(error);
  if (status !== 503) return error;
  const reason = message.replace(/; try again$/, "");
  return new PicoError("unknown_outcome", `the request may have taken effect, in whole or in part: ${reason}`, {}, error);
}

/** Returns the error to report for a request of which one part has taken effect. An error that is not a 503 keeps its code. */
export function afterPartialEffect(error: unknown): unknown {
  if (!isPicoError(error)) return error;
  if (toRejection(error).status === 503) return afterPossibleEffect(error);
  return new PicoError(error.code, error.message, { ...error.details, isPartial: true }, error);
}

/** Whether the server has failed, and should log the cause. A 503 is part of normal operation. */
export function isServerFailure({ status }: Rejection): boolean {
  return status === 500 || status === REPEAT_STATUS;
}

/** Returns the headers that a rejection has on every listener: when to retry, the limit that was reached, and the subcode. */
export function rejectionHeadersOf({ status, errorCode, details }: Rejection): Record<string, string> {
  const headers: Record<string, string> = {};
  const asksForRetry = status === 503 || status === REPEAT_STATUS || errorCode === "rate_limited";
  if (asksForRetry) headers["retry-after"] = String(details.retryAfterSeconds ?? 1);
  if (errorCode === "rate_limited") headers[LIMIT_HEADER] = String(details.limit);
  if (typeof details.subcode === "string") headers[SUBCODE_HEADER] = details.subcode;
  return headers;
}

/** Bun rejects the body with an `AbortError` if the client aborts the upload. */
function isAbortedUpload(error: unknown): boolean {
  return error instanceof Error && error.name === "AbortError";
}
