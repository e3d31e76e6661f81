/** The client's only error class. It covers server rejections, network failures and invalid arguments. */

import { brandErrorClass } from "./error-brand.ts";
import { describeOutcome } from "./outcome-text.ts";
import type { TopicAppendPart } from "./topic-append-part.ts";

/** Stable error codes. The server's codes are explained in `docs/reference/errors.md`. */
export type StreamErrorCode =
  // The server rejected the request and changed nothing.
  | "bad_request"
  | "schema_violation"
  | "unauthenticated"
  | "permission_denied"
  | "fenced" // facts: `producerEpoch`
  | "not_found"
  | "gone"
  | "conflict"
  | "protected"
  | "closed" // facts: `tail`
  | "sequence_gap" // facts: `expectedSeq`, `receivedSeq`
  | "stale_sequence" // facts: `expectedSeq`, `receivedSeq`
  | "match_failed" // facts: `tail`
  | "offset_gone" // facts: `start` (Pico), or `position` (a topic)
  | "capacity_exceeded"
  | "payload_too_large"
  | "payload_missing"
  | "payload_mismatch" // also a download whose bytes differ from its record
  | "invalid_ticket"
  | "expired_ticket"
  | "foreign_ticket"
  | "method_not_allowed"
  // The server cannot handle the request now, or does not know its outcome.
  | "unavailable" // facts: `retryAfterMs`
  | "durability"
  | "unknown_outcome" // also a lost response to an append without a producer, or a Durable Streams 500 for a write
  | "internal"
  | "request_failed" // any other status
  // Raised by the client.
  | "transport" // no complete response to a request that is safe to retry
  | "redirect" // a redirect that is not followed; facts: `hops`
  | "malformed_answer" // a successful response whose headers or body violate the protocol
  | "unsupported" // the protocol, the handle or the stream's content type has no such operation
  | "queue_full" // too many calls are waiting for space in a producer's queue
  | "producer_closed";

/** The codes that mean trouble with the server or the network, rather than with the request. */
const OUTAGE_CODES: readonly StreamErrorCode[] = [
  "transport",
  "unavailable",
  "durability",
  "unknown_outcome",
  "internal",
  "request_failed",
];

/** Details of an error. A field is absent if the server did not report it. */
export interface StreamErrorFacts {
  /** The stream's tail: a sequence number (Pico) or an offset token (Durable Streams). */
  readonly tail?: number | string;
  /** The first sequence number that is still readable. */
  readonly start?: number;
  /** The position from which a topic-wide read can continue, past the trimmed records. */
  readonly position?: string;
  /** The partition count with which a producer's request must be retried. */
  readonly partitions?: number;
  /** True if some parts of an append to a topic are stored, although another part was rejected, or a producer's records beyond `durableCount`. */
  readonly isPartial?: boolean;
  /** If only some segments of a topic have fenced a producer, the parts that the others have stored. */
  readonly storedParts?: readonly TopicAppendPart[];
  /** True if a stream handle was used with the name of a topic. */
  readonly isTopic?: boolean;
  /** The stream's current epoch for this producer. */
  readonly producerEpoch?: number;
  /** The producer sequence number that the stream expects next. */
  readonly expectedSeq?: number;
  /** The producer sequence number that the rejected request had. */
  readonly receivedSeq?: number;
  /** True if the stream does not know this producer, and has so many that it may have forgotten it. */
  readonly isProducerForgotten?: boolean;
  /** The delay requested by `Retry-After`, in milliseconds. */
  readonly retryAfterMs?: number;
  /** The limit of the token that was reached, such as `requestsPerSec`. */
  readonly limit?: string;
  /** Tells apart some errors that share a code, such as `no_stream` and `no_queue`. */
  readonly subcode?: string;
  /** The URLs that redirected the request, in order. */
  readonly hops?: readonly string[];
  /** The number of attempts made, if more than one. */
  readonly attempts?: number;
}

/** The optional fields of a new `StreamError`. An omitted flag is false. */
export interface StreamErrorOptions {
  /** The HTTP status; omit it if there was no response. */
  readonly status?: number;
  readonly facts?: StreamErrorFacts;
  readonly isRetryable?: boolean;
  readonly isOutcomeUnknown?: boolean;
  readonly wireCode?: string;
  readonly address?: string;
  readonly cause?: unknown;
}

/**
 * The error thrown by every client operation. An aborted call rejects with its signal's reason instead.
 *
 * @example
 * ```ts
 * import { isStreamError, PicoClient } from "picomq/client";
 *
 * const stream = new PicoClient({ url: "http://127.0.0.1:4437" }).stream("/accounts/1");
 * await stream.create();
 * try {
 *   await stream.append("paid", { expectedTail: 7 });
 * } catch (error) {
 *   if (!isStreamError(error, "match_failed")) throw error;
 *   console.log(`another writer appended: the tail is ${error.facts.tail}`);
 * }
 * ```
 */
export class StreamError extends Error {
  static {
    brandErrorClass(StreamError, "StreamError");
  }

  override readonly name = "StreamError";
  /** The kind of failure. Codes are stable, so test this instead of the message. */
  readonly code: StreamErrorCode;
  /** The HTTP status, or null if there was no response. */
  readonly status: number | null;
  /** Details that depend on the code, such as the `tail` after `match_failed`. An empty object if there are none. */
  readonly facts: StreamErrorFacts;
  /** True if the call is safe to retry and may succeed later. */
  readonly isRetryable: boolean;
  /** True if the request may have taken effect despite the error. */
  readonly isOutcomeUnknown: boolean;
  /**
   * The protocol's own code: the `error` field of a Pico response, or the code that Durable Streams clients derive from the
   * status. Null if there was no response.
   */
  readonly wireCode: string | null;
  /** The origin of the server that the request went to, such as `http://127.0.0.1:4437`. Null if the client itself rejected the call. */
  readonly address: string | null;
  /** What went wrong. After an outage, `message` adds the address and whether anything may have been stored. */
  readonly detail: string;

  constructor(code: StreamErrorCode, message: string, options: StreamErrorOptions = {}) {
    super(fullMessage(code, message, options), options.cause === undefined ? undefined : { cause: options.cause });
    this.code = code;
    this.status = options.status ?? null;
    this.facts = options.facts ?? {};
    this.isRetryable = options.isRetryable ?? false;
    this.isOutcomeUnknown = options.isOutcomeUnknown ?? false;
    this.wireCode = options.wireCode ?? null;
    this.address = options.address ?? null;
    this.detail = message;
  }

  /** Returns a copy of this error with `facts` merged in and `changes` applied. */
  with(facts: StreamErrorFacts, changes: Pick<StreamErrorOptions, "isOutcomeUnknown" | "isRetryable" | "address"> = {}): StreamError {
    const address = changes.address ?? this.address;
    return new StreamError(this.code, this.detail, {
      ...(address === null ? {} : { address }),
      ...(this.status === null ? {} : { status: this.status }),
      facts: { ...this.facts, ...facts },
      isRetryable: changes.isRetryable ?? this.isRetryable,
      isOutcomeUnknown: changes.isOutcomeUnknown ?? this.isOutcomeUnknown,
      ...(this.wireCode === null ? {} : { wireCode: this.wireCode }),
      cause: this.cause ?? this,
    });
  }
}

function fullMessage(code: StreamErrorCode, detail: string, { address, facts, isOutcomeUnknown = false }: StreamErrorOptions): string {
  if (address === undefined || !(isOutcomeUnknown || OUTAGE_CODES.includes(code))) return detail;
  const origin = detail.includes(address) ? "" : ` (from ${address})`;
  const outcome = facts?.isPartial === true && !isOutcomeUnknown ? "some of the records were stored" : describeOutcome(isOutcomeUnknown);
  return `${detail}${origin}; ${outcome}`;
}

/** Returns true if `error` is a `StreamError` and, when `code` is given, has that code. */
export function isStreamError(error: unknown, code?: StreamErrorCode): error is StreamError {
  return error instanceof StreamError && (code === undefined || error.code === code);
}

/** Returns a copy of the error with another text. */
export function withDetail(error: StreamError, detail: string): StreamError {
  const { code, status, facts, isRetryable, isOutcomeUnknown, wireCode, address } = error;
  return new StreamError(code, detail, {
    ...(status === null ? {} : { status }),
    ...(wireCode === null ? {} : { wireCode }),
    ...(address === null ? {} : { address }),
    facts,
    isRetryable,
    isOutcomeUnknown,
    cause: error.cause,
  });
}

/** Creates the error for a response that violates the protocol. */
export function malformed(message: string, cause?: unknown): StreamError {
  return new StreamError("malformed_answer", message, { cause });
}

/** For a call that would store its records under a new stamp if it were repeated, although the client's own retries were safe. */
export function unretryableIfStored(error: unknown): unknown {
  return isStreamError(error) && error.isOutcomeUnknown && error.isRetryable ? error.with({}, { isRetryable: false }) : error;
}

/** Parses the response to a write. If it is malformed (a gateway may have produced it), the write's outcome is unknown. */
export function readOutcome<T>(read: () => T): T {
  try {
    return read();
  } catch (error) {
    throw isStreamError(error) ? error.with({}, { isOutcomeUnknown: true }) : error;
  }
}
