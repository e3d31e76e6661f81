/** A queue's messages as programs receive them, and the errors with which a handler decides what happens to one. */

import { decodeUtf8 } from "../../lib/bytes.ts";
import { firstRefOf, JOB_HEADERS, MOVE_HEADERS } from "../../wire/jobs.ts";
import { QUEUE_DELAY_MS_MAX } from "../../wire/queue-settings.ts";
import { brandErrorClass } from "../core/error-brand.ts";
import { describeValue, invalidInput } from "../core/input.ts";
import type { CallOptions } from "../core/options.ts";
import { PicoRecord } from "../pico/records.ts";

/** A record of a queue's source. `Value` is what the program says that it sent; nothing checks it. */
export class QueueRecord<Value = unknown> extends PicoRecord {
  /** Identifies the job in `PicoQueue.job`, until a redrive moves it out of a dead-letter queue. Empty if the server is too old. */
  readonly ref: string = "";

  constructor(
    { seq, timestampMs, key, headers, body, payload, eventTimeMs }: PicoRecord,
    /** The segment or partition that holds the record, or null if the source is a stream. */
    readonly segment: number | null,
  ) {
    super(seq, timestampMs, key, headers, body, payload, eventTimeMs);
  }

  /** The reference that `send` returned. It stays the same through retries and every redrive, so use it as an idempotency key. */
  get firstRef(): string {
    const value = this.headers.findLast(({ name }) => name === MOVE_HEADERS.firstRef)?.value ?? null;
    return firstRefOf(this.ref, value === null ? null : decodeUtf8(value));
  }

  /** Its position in the source, such as `17`, or `2:17` in a topic. It is the same in every attempt. */
  get label(): string {
    return this.segment === null ? String(this.seq) : `${this.segment}:${this.seq}`;
  }

  override json(): Value {
    return super.json() as Value;
  }
}

/** One delivery of a message. */
export class QueueMessage<Value = unknown> extends QueueRecord<Value> {
  /** Created on first use, because most handlers never ask for it. */
  #lease: AbortController | null = null;
  #abortReason: Error | null = null;

  constructor(
    record: PicoRecord,
    segment: number | null,
    /** Identifies this delivery in `settle`. */
    readonly receipt: string,
    /** 1 for the first attempt. */
    readonly attempt: number,
    /** The length of the lease, in milliseconds. */
    readonly leaseMs: number,
    /** True for the last attempt after an expired lease. `work` runs no other message next to it. */
    readonly isAlone: boolean = false,
    /** True if the later messages of its key wait for this one. */
    readonly isOrdered: boolean = false,
    /** True if it counts against the queue's `keyConcurrencyMax`. */
    readonly holdsKey: boolean = false,
    /** True if it counts against the queue's `concurrencyMax`. */
    readonly holdsSlot: boolean = false,
    /** True if this is attempt 1 again, after a release, a snooze or a redrive. */
    readonly isRedelivered: boolean = false,
  ) {
    super(record, segment);
  }

  /**
   * In `work`, aborts if the lease is lost or the handler times out. Another worker may then get the message. If the handler has read this
   * property, the abort fails its attempt even if it returns.
   */
  get signal(): AbortSignal {
    this.#lease ??= new AbortController();
    if (this.#abortReason !== null) this.#lease.abort(this.#abortReason);
    return this.#lease.signal;
  }

  /** Whether the job was sent with `output`. */
  get hasOutput(): boolean {
    return this.headers.some(({ name, value }) => name === JOB_HEADERS.output && value !== null && decodeUtf8(value) === "true");
  }

  /**
   * In `work`, appends a value to the job's output if it has one, encoded as by `JSON.stringify`. Resolves once that is durable or has
   * gone to `onError`. In an outage it resolves after 2 s at most, and the value is written later. So it is if `signal` aborts.
   */
  async report(_value: unknown, _options?: CallOptions): Promise<void> {}

  /** Used by `work`. */
  static abort(message: QueueMessage, reason: Error): void {
    message.#abortReason ??= reason;
    message.#lease?.abort(reason);
  }

  /** Used by `work`. True if the handler has a signal that has aborted, so that it may have returned before its work was done. */
  static isInterrupted(message: QueueMessage): boolean {
    return message.#lease?.signal.aborted === true;
  }
}

/** A message that failed its last attempt or was rejected. */
export class DeadLetter<Value = unknown> extends QueueRecord<Value> {
  constructor(
    record: PicoRecord,
    segment: number | null,
    readonly attempts: number,
    /** The error of the last attempt. */
    readonly error: string,
    /** When it became a dead letter, in milliseconds since 1970. */
    readonly deadAtMs: number,
  ) {
    super(record, segment);
  }
}

/** Thrown by a handler to make the message a dead letter at once, because no retry can succeed. */
export class PermanentError extends Error {
  static {
    brandErrorClass(PermanentError, "PermanentError");
  }

  override readonly name = "PermanentError";
}

/** Thrown by a handler to choose the delay of the retry, in place of the queue's backoff. The attempt still counts. */
export class RetryLaterError extends Error {
  static {
    brandErrorClass(RetryLaterError, "RetryLaterError");
  }

  override readonly name = "RetryLaterError";

  constructor(
    message: string,
    readonly delayMs: number,
  ) {
    super(message);
  }
}

/** Thrown by a handler to run the job again after `delayMs`, which is at most 30 days. The attempt does not count, and is not a failure. */
export class SnoozeError extends Error {
  static {
    brandErrorClass(SnoozeError, "SnoozeError");
  }

  override readonly name = "SnoozeError";
  readonly delayMs: number;

  /** Throws `bad_request` unless `delayMs` is a number. One that is out of range, such as the time until a past date, is clamped. */
  constructor(delayMs: number) {
    if (typeof delayMs !== "number" || Number.isNaN(delayMs)) {
      throw invalidInput(`the delay of a snooze is ${describeValue(delayMs)}; call new SnoozeError(milliseconds)`);
    }
    super(`the job is snoozed for ${delayMs} ms`);
    this.delayMs = Math.min(Math.max(0, Math.ceil(delayMs)), QUEUE_DELAY_MS_MAX);
  }
}

/** Passed to a worker's `onError` for what is not a failed attempt, such as a job that was cancelled or a result that cannot be stored. */
export class JobWarning extends Error {
  static {
    brandErrorClass(JobWarning, "JobWarning");
  }

  override readonly name = "JobWarning";
}
