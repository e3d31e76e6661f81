/** Turns the errors of the stream and topic services into Kafka's. */

import { InvariantError } from "../../lib/assert.ts";
import { type ErrorCode, isPicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { MISSING_KEY } from "../../services/streams/sessions/key-rule.ts";
import { REUSED_SEQUENCE, TRANSACTION_STATE } from "../../services/streams/sessions/transaction-rule.ts";
import { KafkaError, type KafkaErrorName } from "./wire/errors.ts";

/** Replaces the default for the given codes, for example with the errors of a group's coordinator. */
export type ErrorOverrides = Partial<Readonly<Record<ErrorCode, KafkaErrorName>>>;

/** For a request about a partition. Whatever HTTP answers with 307 or 503 is an error that Kafka clients retry. */
const ERROR_NAMES: ErrorOverrides = {
  bad_request: "INVALID_REQUEST",
  not_found: "UNKNOWN_TOPIC_OR_PARTITION",
  gone: "UNKNOWN_TOPIC_OR_PARTITION",
  conflict: "TOPIC_ALREADY_EXISTS",
  protected: "POLICY_VIOLATION",
  closed: "POLICY_VIOLATION",
  capacity_exceeded: "POLICY_VIOLATION",
  sequence_gap: "OUT_OF_ORDER_SEQUENCE_NUMBER",
  stale_sequence: "OUT_OF_ORDER_SEQUENCE_NUMBER",
  fenced: "INVALID_PRODUCER_EPOCH",
  unknown_member: "UNKNOWN_MEMBER_ID",
  illegal_generation: "ILLEGAL_GENERATION",
  rebalance_in_progress: "REBALANCE_IN_PROGRESS",
  content_type_mismatch: "INVALID_RECORD",
  offset_gone: "OFFSET_OUT_OF_RANGE",
  payload_too_large: "MESSAGE_TOO_LARGE",
  unauthenticated: "TOPIC_AUTHORIZATION_FAILED",
  permission_denied: "TOPIC_AUTHORIZATION_FAILED",
  unavailable: "NOT_LEADER_OR_FOLLOWER",
  fenced_node: "NOT_LEADER_OR_FOLLOWER",
  // The only retriable error that tells a client that the request may have taken effect.
  durability: "REQUEST_TIMED_OUT",
  unknown_outcome: "REQUEST_TIMED_OUT",
  storage_failed: "KAFKA_STORAGE_ERROR",
  storage_full: "KAFKA_STORAGE_ERROR",
  database_failed: "KAFKA_STORAGE_ERROR",
};

/** The messages of these may name files, buckets or hosts, so only the log gets them. */
const SERVER_FAILURES: ReadonlySet<KafkaErrorName> = new Set(["KAFKA_STORAGE_ERROR", "UNKNOWN_SERVER_ERROR"]);

/** The causes that are no fault of a client. Kafka's errors do not tell them apart, nor from a leader that has moved. */
export const SERVER_ERROR_CODES = [
  "unavailable",
  "storage_failed",
  "storage_full",
  "database_failed",
  "durability",
  "unknown_outcome",
  "corrupt",
  "incompatible",
  "internal",
] as const satisfies readonly ErrorCode[];

export type ServerErrorCode = (typeof SERVER_ERROR_CODES)[number];

export interface FailureReporter {
  readonly log: Pick<Logger, "error">;
  /** Counts the error. */
  readonly onServerError?: (code: ServerErrorCode) => void;
  /** Stops the node. */
  readonly onInvariantBroken: (error: InvariantError) => void;
}

/** Accepts any thrown value. Logs a failure of the server, and stops the node if an invariant is broken. */
export function toKafkaError(reporter: FailureReporter, error: unknown, overrides?: ErrorOverrides): KafkaError {
  if (error instanceof KafkaError) return error;
  if (error instanceof InvariantError) reporter.onInvariantBroken(error);
  if (isPicoError(error, "bad_request") && error.details.what === MISSING_KEY)
    return new KafkaError("INVALID_RECORD", error.message, error);
  if (isPicoError(error, "conflict") && error.details.what === TRANSACTION_STATE)
    return new KafkaError("INVALID_TXN_STATE", error.message, error);
  // This error makes a client abort, and start its sequences again in a new epoch.
  if (isPicoError(error, "conflict") && error.details.what === REUSED_SEQUENCE)
    return new KafkaError("UNKNOWN_PRODUCER_ID", error.message, error);
  const name = (isPicoError(error) ? (overrides?.[error.code] ?? ERROR_NAMES[error.code]) : undefined) ?? "UNKNOWN_SERVER_ERROR";
  const serverCode = serverCodeOf(error) ?? (name === "UNKNOWN_SERVER_ERROR" ? "internal" : undefined);
  if (serverCode !== undefined) reporter.onServerError?.(serverCode);
  if (isPicoError(error) && !SERVER_FAILURES.has(name)) return new KafkaError(name, error.message, error);
  reporter.log.error("a Kafka request failed", { error });
  return new KafkaError(name, "the request failed on the server; see its log", error);
}

function serverCodeOf(error: unknown): ServerErrorCode | undefined {
  if (!isPicoError(error) || error.details.ownedElsewhere !== undefined) return undefined;
  return SERVER_ERROR_CODES.find((code) => code === error.code);
}
