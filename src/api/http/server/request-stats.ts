/**
 * Request and response counters for one protocol listener, read on demand. Their size does not grow with the number of streams
 * or clients.
 */

import type { ErrorCode } from "../../../lib/errors.ts";
import { DurationHistogram } from "../../../lib/telemetry/duration-histogram.ts";
import { WIRE_ERRORS } from "../../../wire/error-table.ts";

/** Notified when live reads start and end. Must not throw. */
export interface LiveReadObserver {
  longPollBegan(): void;
  longPollEnded(): void;
  eventStreamBegan(): void;
  eventStreamEnded(): void;
}

/** `other` is an unsupported method. `read` is a non-live read; live reads are `long_poll` and `sse`. */
export const OPERATIONS = ["append", "create", "delete", "head", "list", "long_poll", "options", "other", "read", "sse", "trim"] as const;
export type Operation = (typeof OPERATIONS)[number];

/** HTTP status classes. This server sends no 1xx. */
export const STATUS_CLASSES = ["2xx", "3xx", "4xx", "5xx"] as const;
export type StatusClass = (typeof STATUS_CLASSES)[number];

/** Notified after each response. Errors that it throws are ignored. */
export interface RequestObserver {
  /** `durationMs` ends when the response headers are ready; the body of a live read continues after that. */
  onResponse(operation: Operation, status: number, durationMs: number): void;
  /** Called if the response was an error, and for each failed entry of a shared append. */
  onError(code: ErrorCode): void;
}

/** `stored` includes a producer's duplicate. */
export type EntryOutcome = "stored" | "declined" | "failed";

/** Notified of each entry of a shared append, whose response is a 200 whatever becomes of them. Must not throw. */
export interface EntryObserver {
  onEntry(outcome: EntryOutcome): void;
}

export type ListenerObserver = RequestObserver & LiveReadObserver & EntryObserver;

/** The initial classification of a request, from its method alone. */
export function operationOf(method: string): Operation {
  switch (method) {
    case "POST":
      return "append";
    case "GET":
      return "read";
    case "HEAD":
      return "head";
    case "PUT":
      return "create";
    case "DELETE":
      return "delete";
    case "OPTIONS":
      return "options";
    default:
      return "other";
  }
}

export class OperationStats {
  readonly durations = new DurationHistogram();
  readonly responses: Record<StatusClass, number> = { "2xx": 0, "3xx": 0, "4xx": 0, "5xx": 0 };
}

export class RequestStats implements ListenerObserver {
  readonly operations: ReadonlyMap<Operation, OperationStats> = new Map(OPERATIONS.map((name) => [name, new OperationStats()]));
  readonly entryCounts: Record<EntryOutcome, number> = { stored: 0, declined: 0, failed: 0 };
  readonly #errors = new Map<ErrorCode, number>();
  #longPollCount = 0;
  #eventStreamCount = 0;
  #overloadCount = 0;
  #failureCount = 0;

  /** The number of waiting long polls. */
  get longPollCount(): number {
    return this.#longPollCount;
  }

  /** The number of open event streams. */
  get eventStreamCount(): number {
    return this.#eventStreamCount;
  }

  /** The number of 429 and 503 responses. */
  get overloadCount(): number {
    return this.#overloadCount;
  }

  /** The number of 5xx responses other than 503, and of failed entries of shared appends. */
  get failureCount(): number {
    return this.#failureCount;
  }

  errorCount(code: ErrorCode): number {
    return this.#errors.get(code) ?? 0;
  }

  onResponse(operation: Operation, status: number, durationMs: number): void {
    const stats = this.operations.get(operation);
    if (stats !== undefined) {
      stats.durations.record(durationMs);
      stats.responses[classOf(status)] += 1;
    }
    if (status === 429 || status === 503) this.#overloadCount += 1;
    else if (status >= 500) this.#failureCount += 1;
  }

  onError(code: ErrorCode): void {
    this.#errors.set(code, this.errorCount(code) + 1);
  }

  onEntry(outcome: EntryOutcome): void {
    this.entryCounts[outcome] += 1;
    if (outcome === "failed") this.#failureCount += 1;
  }

  longPollBegan(): void {
    this.#longPollCount += 1;
  }

  longPollEnded(): void {
    this.#longPollCount -= 1;
  }

  eventStreamBegan(): void {
    this.#eventStreamCount += 1;
  }

  eventStreamEnded(): void {
    this.#eventStreamCount -= 1;
  }
}

/** All error codes, in the order of `WIRE_ERRORS`. */
export const ERROR_CODES = Object.keys(WIRE_ERRORS).filter((code): code is ErrorCode => code in WIRE_ERRORS);

function classOf(status: number): StatusClass {
  if (status < 300) return "2xx";
  if (status < 400) return "3xx";
  return status < 500 ? "4xx" : "5xx";
}
