import { expect, test } from "bun:test";
import { PicoError } from "../../src/lib/errors.ts";
import { toRejection, WIRE_ERRORS } from "../../src/wire/error-table.ts";

test("wire codes and statuses match the protocol", () => {
  const wire = Object.fromEntries(Object.entries(WIRE_ERRORS).map(([code, { status, code: wireCode }]) => [code, `${status} ${wireCode}`]));
  expect(wire).toEqual({
    bad_request: "400 bad_request",
    not_found: "404 not_found",
    gone: "410 gone",
    conflict: "409 conflict",
    closed: "409 closed",
    protected: "409 protected",
    sequence_gap: "409 sequence_gap",
    stale_sequence: "409 stale_sequence",
    fenced: "403 fenced",
    unknown_member: "404 unknown_member",
    illegal_generation: "409 illegal_generation",
    inconsistent_protocol: "409 inconsistent_protocol",
    rebalance_in_progress: "409 rebalance_in_progress",
    match_failed: "412 match_failed",
    stream_seq_conflict: "409 conflict",
    content_type_mismatch: "409 conflict",
    offset_gone: "410 offset_gone",
    capacity_exceeded: "429 capacity_exceeded",
    payload_too_large: "413 internal",
    payload_mismatch: "422 payload_mismatch",
    payload_missing: "409 payload_missing",
    payload_exists: "412 payload_exists",
    invalid_ticket: "403 invalid_ticket",
    expired_ticket: "403 expired_ticket",
    foreign_ticket: "403 foreign_ticket",
    unsupported_encoding: "415 unsupported_encoding",
    method_not_allowed: "405 method_not_allowed",
    unauthenticated: "401 unauthenticated",
    permission_denied: "403 permission_denied",
    rate_limited: "429 rate_limited",
    forbidden_origin: "403 permission_denied",
    unavailable: "503 unavailable",
    durability: "500 durability",
    unknown_outcome: "500 unknown_outcome",
    internal: "500 internal",
    storage_failed: "503 unavailable",
    storage_full: "503 unavailable",
    database_failed: "503 unavailable",
    corrupt: "500 internal",
    incompatible: "500 internal",
    fenced_node: "503 unavailable",
    locked: "500 internal",
    settings: "500 internal",
  });
});

test("internal error messages are not sent to clients", () => {
  for (const error of [new TypeError("secret"), new PicoError("internal", "secret"), new PicoError("storage_failed", "secret"), "secret"]) {
    expect(toRejection(error).message).not.toContain("secret");
  }
});

test("the name of a corrupt object is sent to the client", () => {
  expect(toRejection(new PicoError("corrupt", "data object x/7: bad checksum")).message).toContain("x/7");
});

test("an aborted upload is a client error", () => {
  const cut = Object.assign(new Error("aborted"), { name: "AbortError" });
  expect(toRejection(cut)).toMatchObject({ status: 400, code: "bad_request" });
});
