/**
 * Tracks the appends that are not durable yet, and calls their completions. Each completion is called once with the outcome,
 * and also earlier if a stalled WAL keeps the client waiting too long.
 */
import type { Clock } from "../../lib/clock.ts";
import type { PicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import type { TransactionState } from "../records/transactions.ts";
import type { StreamLog } from "./stream-log.ts";

/** Called with null once the append is durable, or with an error if it never will be. */
export type EntryCompletion = (error: Error | null) => void;

export interface PendingAppend {
  readonly log: StreamLog;
  /** The stream's tail after the append. */
  readonly nextOffset: number;
  readonly changeNumber: number;
  readonly transactions?: TransactionState | undefined;
  readonly completion: EntryCompletion;
}

interface PendingSegment {
  readonly number: number;
  /** Monotonic time of its first append. */
  readonly startedMs: number;
  readonly appends: PendingAppend[];
}

export class PendingAppends {
  /** In ascending order. Empty segments are not tracked. */
  readonly #segments: PendingSegment[] = [];

  constructor(
    private readonly clock: Clock,
    private readonly log: Logger,
  ) {}

  /** Adds an append that is in the WAL segment `number`. */
  add(number: number, append: PendingAppend): void {
    const newest = this.#segments.at(-1);
    if (newest?.number === number) newest.appends.push(append);
    else this.#segments.push({ number, startedMs: this.clock.monotonicMs(), appends: [append] });
  }

  /** Completes the appends of a segment that is durable, as are all earlier ones. */
  settle(number: number): void {
    const oldest = this.#segments[0];
    if (oldest?.number !== number) return;
    this.#segments.shift();
    for (const { log, nextOffset, changeNumber, transactions, completion } of oldest.appends) {
      log.durableOffset = nextOffset;
      log.durableChangeNumber = changeNumber;
      log.durableTransactions = transactions;
      this.#notify(completion, null);
    }
  }

  /** Reports `error` for the appends of segments started at or before `startedMs`. The appends stay pending. */
  notifyOverdue(startedMs: number, error: PicoError): void {
    for (const segment of this.#segments) {
      if (segment.startedMs > startedMs) return;
      for (const { completion } of segment.appends) this.#notify(completion, error);
    }
  }

  /** Fails all pending appends, which will never be durable. */
  fail(error: PicoError): void {
    for (const { appends } of this.#segments.splice(0)) {
      for (const { completion } of appends) this.#notify(completion, error);
    }
  }

  /** A completion that throws must not prevent the other acks. */
  #notify(completion: EntryCompletion, error: PicoError | null): void {
    try {
      completion(error);
    } catch (thrown) {
      this.log.error("append completion callback threw", { error: thrown });
    }
  }
}
