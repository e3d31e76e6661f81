/**
 * The errors that cross module boundaries. There are three kinds: an expected rejection of a request, a failed dependency
 * (with a `cause`), and a broken invariant. The last is defined in `assert.ts` and stops the node.
 *
 * Codes are never renamed, and each has an entry in `docs/reference/errors.md`. Details travel as fields, so no layer parses a message.
 * Add a code only if a caller would handle it differently.
 */

export type ErrorCode =
  // The request is rejected.
  | "bad_request" // malformed, or invalid for this stream; detail `what` names the offending part
  | "not_found" // no such stream
  | "gone" // a deleted stream that forks still reference
  | "conflict" // the stream exists with different settings
  | "protected" // the request would remove records from a protected stream, topic or queue
  | "closed" // append to a closed stream; detail `tail`
  | "sequence_gap" // producer sequence skips ahead; details `expected`, `received`, and `closedAt` (the tail) if the stream is closed
  | "stale_sequence" // an append to a topic that the producer has already gone past; details `expected`, `received`
  | "fenced" // producer epoch older than the recorded one (detail `producerEpoch`), or a group member with another instance id
  | "unknown_member" // the member is not in its consumer group
  | "illegal_generation" // a group member's request names another generation than its own
  | "rebalance_in_progress" // a group member must join again
  | "inconsistent_protocol" // a consumer group has members of another protocol
  | "match_failed" // the condition of an append does not hold; detail `tail` or `partitions`
  | "stream_seq_conflict" // Durable Streams `Stream-Seq` did not increase
  | "content_type_mismatch" // Durable Streams append with a different content type
  | "offset_gone" // read below the trim point; details `start`, `tail`
  | "capacity_exceeded" // a documented limit of the stream is reached
  | "rate_limited" // a limit of the token is reached, and the request did nothing; details `limit`, `retryAfterSeconds`
  | "payload_too_large" // request body over the limit; details `limit`, `size`
  | "payload_mismatch" // a payload differs from its reservation; detail `what` is `size` or `sha256`
  | "payload_missing" // an append names a payload that was not uploaded
  | "payload_exists" // a second upload with the same ticket
  | "invalid_ticket" // a payload ticket that this cluster did not issue
  | "expired_ticket"
  | "foreign_ticket" // a payload ticket of another stream or topic
  | "unsupported_encoding" // a request's `Content-Encoding`
  | "method_not_allowed"
  | "unauthenticated" // the token is missing, unknown, revoked, expired, or not for this listener
  | "permission_denied" // the token's scope does not allow the request
  | "forbidden_origin" // a cross-origin page, or an unknown host
  // The server cannot serve the request now, but a retry may succeed.
  | "unavailable" // overloaded, recovering, frozen or stopping; detail `retryAfterSeconds`; `ownedElsewhere` names a stream that another node owns
  // The operation failed, or its outcome is unknown.
  | "durability" // a write could not be made durable
  | "unknown_outcome" // the response was lost, so the operation may or may not have happened
  | "internal"
  // A dependency failed, or stored data or settings are unusable.
  | "storage_failed" // object store or file system error; the operation did not happen
  | "storage_full" // the same, caused by lack of space
  | "database_failed" // SQL error; the operation did not happen
  | "corrupt" // stored bytes are corrupt; detail `where` identifies them, and `hasRemedy` is true if the message says what to do
  | "incompatible" // stored in a format version that this program cannot read
  | "fenced_node" // this registration is fenced or ended: the node must stop
  | "locked" // another process holds the directory
  | "settings"; // a setting or flag is wrong: exit code 2

export type ErrorDetails = Readonly<Record<string, string | number | boolean | null>>;

export class PicoError extends Error {
  override readonly name = "PicoError";

  constructor(
    readonly code: ErrorCode,
    /** One or two sentences for a person: what failed, the value, and the remedy. */
    message: string,
    readonly details: ErrorDetails = {},
    cause?: unknown,
  ) {
    super(message, cause === undefined ? undefined : { cause });
  }
}

interface UnavailableOptions {
  readonly details?: ErrorDetails;
  readonly cause?: unknown;
}

/** Builds the error for a request that had no effect and may succeed on retry. `cause` is only logged. */
export function unavailable(reason: string, { details = {}, cause }: UnavailableOptions = {}): PicoError {
  const remedy = "; try again";
  // The reason may quote another `unavailable` error, which already ends with the remedy.
  return new PicoError("unavailable", reason.endsWith(remedy) ? reason : reason + remedy, { retryAfterSeconds: 1, ...details }, cause);
}

/** Builds the error for a request that a stopping node has not begun. Its subcode lets clients retry sooner than `Retry-After`. */
export function nodeStopping(): PicoError {
  return unavailable("this node is stopping", { details: { subcode: "node_stopping" } });
}

/** Whether a write was rejected because the upload backlog, a disk or a node's memory is full. */
export function isOverload(error: unknown): boolean {
  return isPicoError(error, "unavailable") && error.details.subcode === "overloaded";
}

/** Builds the error for an append to a stream that was closed at `tail`. */
export function closedAt(tail: number): PicoError {
  return new PicoError("closed", `the stream is closed at ${tail} and accepts no more records`, { tail });
}

/** Builds the error for a request whose body cannot be accepted. */
export function invalidBody(message: string): PicoError {
  return new PicoError("bad_request", message, { what: "body" });
}

export function isPicoError(error: unknown, code?: ErrorCode): error is PicoError {
  return error instanceof PicoError && (code === undefined || error.code === code);
}

/** Returns the message of any thrown value. Never throws, because the caller is already handling an error. */
export function messageOf(error: unknown): string {
  try {
    return String(error instanceof Error ? error.message : error);
  } catch {
    return "the thrown value cannot be converted to a string";
  }
}

/** Pass it to `catch` for work that may fail without harm. Any other error is a bug, and is thrown again. */
export function ignorePicoError(error: unknown): void {
  if (!isPicoError(error)) throw error;
}
