/**
 * An idempotent, batching writer for one stream.
 *
 * - Each request carries the producer id, the epoch and an incrementing sequence number, and only one is in flight at a time. If
 *   the response is lost, the same request is resent and the server deduplicates it. Records are therefore written exactly once
 *   and in order.
 * - An idle producer sends immediately (or after `lingerMs`). Records that arrive during a request form the next batch.
 * - Queued and in-flight records are limited in bytes and count. At the limit, `write` and `append` wait.
 * - The first rejection, or an outage that outlasts the retry limits, fails the producer, so nothing is ever sent after a gap. All
 *   unacknowledged records and all later calls reject with that error.
 * - In a Cloudflare Worker, the requests that wait for the producer send its batches in turns (see `turns.ts`).
 */

import { acceptingSignal, acceptSignals } from "../core/arguments/signal-arguments.ts";
import { HAS_ISOLATED_REQUESTS } from "../core/environment.ts";
import { isStreamError, StreamError } from "../core/errors/stream-error.ts";
import {
  CLIENT_ATTEMPTS_MAX,
  PRODUCER_BATCH_BYTES,
  PRODUCER_BATCH_RECORDS,
  PRODUCER_CALLS_WAITING_MAX,
  PRODUCER_QUEUE_BYTES,
} from "../core/limits.ts";
import type { CallOptions } from "../core/options.ts";
import type { RetryBudget } from "../core/retry.ts";
import type { ProducerStamp } from "../core/stream/stream-handle.ts";
import type { Transport } from "../http/transport.ts";
import { ProducerCalls } from "./calls.ts";
import { epochAbove, generateEpoch, mayHaveWritten, sequenceReusedError } from "./epochs.ts";
import { checkProducerOptions } from "./option-checks.ts";
import type { ProducerOptions, TakenBatch } from "./options.ts";
import { ProducerQueue, type QueuedRecord, type Waiter } from "./queue.ts";
import { ENDLESS_TURN, type Turn } from "./turns.ts";

/** Default capacity of a producer's queue, in records. */
const PRODUCER_QUEUE_RECORDS = 10_000;

/** The protocol-specific operations that a producer uses. */
export interface ProducerLink<Input, Result extends TakenBatch, Ack, Fields = unknown> {
  /** Encodes a record for a batch. If it throws, only that call fails. */
  encode(input: Input, fields?: Fields): Uint8Array;
  /** Makes one attempt to send a batch. `bodies` is empty for a close without records. */
  send(bodies: readonly Uint8Array[], stamp: ProducerStamp, close: boolean, signal: AbortSignal | undefined): Promise<Result>;
  /** Builds the acknowledgement for the record at `index` in its batch. */
  ack(result: Result, stamp: ProducerStamp, index: number): Ack;
}

interface FlushWaiter {
  readonly settledCount: number;
  readonly waiter: Waiter<void>;
}

/**
 * An idempotent, batching writer, created by the `producer` or `jsonProducer` of a stream. `Fields` is the key and headers that
 * may follow a value, which only a Pico stream's `jsonProducer` takes.
 *
 * @example
 * ```ts
 * import { PicoClient } from "picomq/client";
 *
 * const stream = new PicoClient({ url: "http://127.0.0.1:4437" }).stream("/orders");
 * await stream.create();
 * const producer = stream.producer({ id: "shop-1", claim: true });
 * for (let order = 0; order < 1000; order++) await producer.write(`order ${order}`); // waits only for space in the queue
 * const { seq } = await producer.append("last order"); // waits until it is durable
 * console.log(`durable up to ${seq}`);
 * await producer.close();
 * ```
 */
export class Producer<Input, Result extends TakenBatch, Ack, Fields = unknown> {
  static {
    acceptSignals(Producer, { append: 1, flush: 0, close: 0 });
    // A write makes no request of its own, so recording its caller's stack would be most of its cost.
    Producer.prototype.write = acceptingSignal(1, Producer.prototype.write);
  }

  /** The `id` from the producer's options. */
  readonly id: string;
  readonly #link: ProducerLink<Input, Result, Ack, Fields>;
  readonly #transport: Transport;
  readonly #options: ProducerOptions<Result>;
  readonly #queue: ProducerQueue<QueuedRecord<Ack>>;
  /** Reduced after the server or a gateway rejects a batch as too large. */
  #batchBytesMax: number;
  readonly #batchRecordsMax: number;
  readonly #calls: ProducerCalls;
  readonly #onAbort = () => this.#abort();
  /** Null until a generated epoch is first needed, because a Worker's global scope has neither the time nor randomness. */
  #epoch: number | null;
  #nextSeq: number;
  #hasSent = false;
  /** True if no other writer uses the current epoch, so any duplicate is our own request, possibly resent by a gateway. */
  #isEpochOurs: boolean;
  /** True if a failed attempt to send the current batch, possibly by a previous producer, may have been written. */
  #mayBeWritten = false;
  /** Number of epoch claims since the last acknowledgement. */
  #claims = 0;
  #isRunning = false;
  /** Empty for a close without records, and null between batches. */
  #inFlight: readonly QueuedRecord<Ack>[] | null = null;
  /** True during an attempt to send that batch. */
  #isSending = false;
  /** Running totals of the records accepted from callers and of those acknowledged. */
  #acceptedCount = 0;
  #settledCount = 0;
  #flushWaiters: FlushWaiter[] = [];
  #endLinger: (() => void) | null = null;
  #failure: { readonly reason: unknown } | null = null;
  #isClosing = false;
  #closed: Promise<void> | null = null;
  /** True if the last batch must also close the stream. */
  #isStreamCloseDue = false;
  readonly #closeWaiters: Waiter<void>[] = [];

  /** Use the methods of a stream handle instead of calling this constructor. @internal */
  constructor(transport: Transport, link: ProducerLink<Input, Result, Ack, Fields>, options: ProducerOptions<Result>) {
    checkProducerOptions(options);
    this.id = options.id;
    this.#transport = transport;
    this.#link = link;
    this.#options = options;
    const isGenerated = options.epoch === undefined && (options.claim === true || this.#isShared);
    this.#epoch = isGenerated ? null : (options.epoch ?? 0);
    this.#isEpochOurs = isGenerated || options.firstSeq !== undefined;
    this.#nextSeq = options.firstSeq ?? 0;
    this.#batchBytesMax = options.batchBytesMax ?? PRODUCER_BATCH_BYTES;
    this.#batchRecordsMax = options.batchRecordsMax ?? PRODUCER_BATCH_RECORDS;
    this.#queue = new ProducerQueue({
      bytesMax: options.queueBytesMax ?? PRODUCER_QUEUE_BYTES,
      recordsMax: options.queueRecordsMax ?? PRODUCER_QUEUE_RECORDS,
      waitingMax: PRODUCER_CALLS_WAITING_MAX,
    });
    this.#calls = new ProducerCalls(transport, { isPending: () => this.#hasWork, run: (turn) => this.#sendNext(turn) });
    if (options.signal?.aborted) this.#abort();
    else options.signal?.addEventListener("abort", this.#onAbort, { once: true });
  }

  /** The current epoch. With `claim`, it may change until the first acknowledgement. */
  get epoch(): number {
    this.#epoch ??= generateEpoch(this.#transport.seams, this.#isShared);
    return this.#epoch;
  }

  /** The sequence number of the next new request. */
  get nextSeq(): number {
    return this.#nextSeq;
  }

  /** True once the producer has failed. It then rejects every call, so a program that goes on needs a new one. */
  get hasFailed(): boolean {
    return this.#failure !== null;
  }

  /** The number of records accepted but not yet acknowledged. */
  get pendingCount(): number {
    return this.#acceptedCount - this.#settledCount;
  }

  /**
   * Queues a record. Resolves once it is queued, not when it is durable; use `flush` for that. Records are sent in call order.
   * Rejects with `producer_closed`, `queue_full`, or the error that failed the producer. A value that cannot be stored is
   * rejected with `bad_request`, and the producer continues.
   *
   * A `signal` in the second argument, as in every call of a producer, ends only the wait. The producer still sends the record.
   */
  async write(input: Input, fields?: Fields | CallOptions): Promise<void> {
    const record = { bytes: this.#encode(input, fields), waiter: null };
    // Most writes need not wait, and setting up a wait would be much of their cost.
    if (fields === undefined && !HAS_ISOLATED_REQUESTS && this.#queue.admits(record)) return this.#enqueue(record, null);
    await this.#calls.wait<void>(fields, false, (admission) => {
      this.#enqueue(record, admission);
      // Only a request that waits sends anything. A failure is reported by the next call.
      if (HAS_ISOLATED_REQUESTS) this.flush().catch(() => undefined);
    });
  }

  /** Queues a record and resolves once it is durable. Rejects like `write`, or with the error of its batch. */
  append(input: Input, fields?: Fields | CallOptions): Promise<Ack> {
    // It is not `async`, because `withCallerFrames` already adds a promise, and a second one would slow a burst of appends.
    try {
      const bytes = this.#encode(input, fields);
      return this.#calls.wait<Ack>(fields, false, (waiter) => this.#enqueue({ bytes, waiter }, null));
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Resolves once all earlier records are durable, without waiting for `lingerMs`. Rejects with the error that failed the producer. */
  async flush(options: CallOptions = {}): Promise<void> {
    await this.#calls.wait<void>(options, this.pendingCount > 0, (waiter) => {
      if (this.#failure !== null) return waiter.reject(this.#failure.reason);
      if (this.pendingCount === 0) return waiter.resolve();
      this.#flushWaiters.push({ settledCount: this.#acceptedCount, waiter });
      this.#endLinger?.();
    });
  }

  /**
   * Stops accepting records and resolves once all are durable. With `closeStream`, the last batch also closes the stream,
   * atomically and idempotently. Later calls return the first call's result.
   */
  close(options: CallOptions & { readonly closeStream?: boolean } = {}): Promise<void> {
    // A call with a signal has a wait of its own, and so has each request of a Worker.
    if (options.signal !== undefined || HAS_ISOLATED_REQUESTS) return this.#close(options);
    this.#closed ??= this.#close(options);
    return this.#closed;
  }

  async #close(options: CallOptions & { readonly closeStream?: boolean }): Promise<void> {
    await this.#calls.wait<void>(options, this.#hasWork, (waiter) => {
      if (!this.#isClosing) this.#isStreamCloseDue = options.closeStream ?? false;
      this.#isClosing = true;
      this.#closeWaiters.push(waiter);
      this.#endLinger?.();
      this.#start();
      this.#notifyCloseWaiters();
    });
  }

  /** Calls `close` without closing the stream. Supports `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  #encode(input: Input, fields: Fields | CallOptions | undefined): Uint8Array {
    if (this.#failure !== null) throw this.#failure.reason;
    if (this.#isClosing) throw new StreamError("producer_closed", `producer ${this.id} was closed and accepts no more records`);
    return this.#link.encode(input, fields as Fields | undefined);
  }

  #enqueue(record: QueuedRecord<Ack>, admission: Waiter<void> | null): void {
    this.#queue.add(record, admission);
    this.#acceptedCount += 1;
    if (this.#isBatchFull()) this.#endLinger?.();
    this.#start();
  }

  get #hasWork(): boolean {
    return this.#failure === null && (this.#inFlight !== null || this.#queue.count > 0 || this.#isStreamCloseDue);
  }

  #start(): void {
    if (!this.#isRunning && !HAS_ISOLATED_REQUESTS) void this.#run();
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#hasWork) {
      await this.#linger();
      if (this.#hasWork) await this.#sendNext(ENDLESS_TURN);
    }
    this.#isRunning = false;
  }

  /** Sends the batch that an earlier turn has left, or else the next one. If no batch has closed the stream, an empty one does. */
  async #sendNext(turn: Turn): Promise<void> {
    const budget = this.#transport.budget(this.#options.retry);
    if (this.#inFlight === null) {
      this.#inFlight = this.#queue.take(this.#batchBytesMax, this.#batchRecordsMax);
      // When resuming an epoch, the first batch may repeat one whose outcome a previous producer never learned.
      this.#mayBeWritten = this.#options.firstSeq !== undefined && !this.#hasSent;
    } else {
      this.#mayBeWritten ||= this.#isSending;
      if (this.#mayBeWritten) budget.noteUnknownOutcome();
    }
    const isLast = this.#queue.count === 0 && this.#queue.waitingCount === 0;
    try {
      await this.#sendBatch(this.#inFlight, isLast && this.#isStreamCloseDue, budget, turn);
    } catch (error) {
      this.#fail(error);
    }
    this.#notifyCloseWaiters();
  }

  /** Waits for more records to join the batch, at least until the caller's synchronous code has finished. */
  async #linger(): Promise<void> {
    const { lingerMs = 0 } = this.#options;
    if (lingerMs === 0 || this.#isBatchFull() || this.#flushWaiters.length > 0 || this.#isClosing) return;
    await new Promise<void>((resolve) => {
      const timer = this.#transport.seams.clock.schedule(lingerMs, resolve);
      this.#endLinger = () => {
        timer.cancel();
        resolve();
      };
    });
    this.#endLinger = null;
  }

  #isBatchFull(): boolean {
    if (this.#queue.waitingCount > 0) return true;
    return this.#queue.count >= this.#batchRecordsMax || this.#queue.heldBytes >= this.#batchBytesMax;
  }

  async #sendBatch(batch: readonly QueuedRecord<Ack>[], close: boolean, budget: RetryBudget, turn: Turn): Promise<void> {
    const bodies = batch.map(({ bytes }) => bytes);
    for (;;) {
      const stamp = { id: this.id, epoch: this.epoch, seq: this.#nextSeq };
      try {
        this.#isSending = true;
        const result = await turn.guard(this.#link.send(bodies, stamp, close, this.#options.signal));
        this.#isSending = false;
        // A close without records is never reported as a duplicate. If the stream is still open, another request used this sequence
        // number.
        const isFromOtherWriter = batch.length === 0 ? !result.isClosed : this.#isFromOtherWriter(result, stamp, budget);
        if (isFromOtherWriter) {
          if (this.#isShared && !this.#mayBeWritten && this.#raiseEpoch(stamp.epoch)) continue;
          // The last request that the stream accepted may be this batch, resent in transit by a browser or gateway.
          const isLast = (result.producerSeq ?? stamp.seq) === stamp.seq;
          throw sequenceReusedError(stamp, batch.length > 0 && (isLast || this.#mayBeWritten));
        }
        this.#settle(batch, result, stamp);
        // The result of a duplicate describes the original request, which may not have closed the stream. The close is then sent
        // separately.
        if (result.isClosed) this.#isStreamCloseDue = false;
        return;
      } catch (error) {
        this.#isSending = false;
        if (isStreamError(error) && error.facts.isPartial === true) throw error;
        if (this.#claim(error) || this.#restartIfForgotten(error)) continue;
        if (this.#halve(error, batch)) return;
        this.#mayBeWritten ||= mayHaveWritten(error);
        await turn.guard(budget.again(error, this.#options.signal));
      }
    }
  }

  /**
   * Returns true if another writer already used this sequence number, so its records are stored instead of ours. A duplicate is
   * ours if we own the epoch or an attempt with a lost response may have been written, but never if the stream is past this
   * sequence number.
   */
  #isFromOtherWriter(result: Result, { seq }: ProducerStamp, budget: RetryBudget): boolean {
    if (!result.isDuplicate) return false;
    const mayBeOurs = this.#isEpochOurs || (this.#isShared ? this.#mayBeWritten : budget.isOutcomeUnknown);
    return !mayBeOurs || (result.producerSeq ?? seq) > seq;
  }

  /**
   * Requeues a batch that was rejected as too large. Its records are resent in smaller batches, the first with the same sequence
   * number.
   */
  #halve(error: unknown, batch: readonly QueuedRecord<Ack>[]): boolean {
    if (!isStreamError(error, "payload_too_large") || batch.length < 2 || this.#mayBeWritten || this.#failure !== null) return false;
    this.#batchBytesMax = Math.ceil(batch.reduce((sum, { bytes }) => sum + bytes.length, 0) / 2);
    this.#inFlight = null;
    this.#queue.putBack(batch);
    return true;
  }

  /** Moves to an epoch above the stream's, unless an attempt in a lower epoch may have been written. */
  #claim(error: unknown): boolean {
    if (!isStreamError(error, "fenced") || error.facts.producerEpoch === undefined) return false;
    if (this.#isShared && this.#mayBeWritten) throw error.with({}, { isOutcomeUnknown: true });
    if (!this.#isShared && (this.#options.claim !== true || this.#hasSent || this.#mayBeWritten)) return false;
    return this.#raiseEpoch(error.facts.producerEpoch);
  }

  /** Continues from sequence 0 if a full stream has forgotten this producer while it was idle. Every earlier batch was acknowledged. */
  #restartIfForgotten(error: unknown): boolean {
    if (!isStreamError(error) || error.facts.isProducerForgotten !== true) return false;
    if (!this.#hasSent || this.#mayBeWritten || this.#nextSeq === 0) return false;
    if (this.#isShared || this.#options.claim === true) return this.#raiseEpoch(this.epoch);
    // The caller may be storing the epoch, and would use the next one again at its next start.
    this.#isEpochOurs = false;
    this.#nextSeq = 0;
    return true;
  }

  /** Continues from sequence 0 in an epoch higher than `above`. */
  #raiseEpoch(above: number): boolean {
    if (this.#claims >= CLIENT_ATTEMPTS_MAX) return false;
    const epoch = epochAbove(above, this.#transport.seams.random, this.#isShared);
    if (epoch === null) return false;
    this.#claims += 1;
    this.#epoch = epoch;
    // Only a randomly chosen epoch can be assumed to be ours.
    this.#isEpochOurs = this.#isShared;
    this.#nextSeq = 0;
    return true;
  }

  get #isShared(): boolean {
    return this.#options.isShared === true;
  }

  #settle(batch: readonly QueuedRecord<Ack>[], result: Result, stamp: ProducerStamp): void {
    // The producer was aborted during the request, and its callers have already been rejected.
    if (this.#failure !== null) return;
    this.#inFlight = null;
    this.#hasSent = true;
    this.#isEpochOurs ||= !result.isDuplicate;
    this.#claims = 0;
    this.#nextSeq = stamp.seq + 1;
    this.#settledCount += batch.length;
    for (const [index, { waiter }] of batch.entries()) waiter?.resolve(this.#link.ack(result, stamp, index));
    this.#queue.release(batch);
    const flushed = this.#flushWaiters.filter(({ settledCount }) => settledCount <= this.#settledCount);
    this.#flushWaiters = this.#flushWaiters.filter(({ settledCount }) => settledCount > this.#settledCount);
    for (const { waiter } of flushed) waiter.resolve();
    this.#options.onBatch?.(result, batch.length);
  }

  #notifyCloseWaiters(): void {
    if (!this.#isClosing || this.#hasWork) return;
    this.#options.signal?.removeEventListener("abort", this.#onAbort);
    for (const waiter of this.#closeWaiters.splice(0)) {
      if (this.#failure === null) waiter.resolve();
      else waiter.reject(this.#failure.reason);
    }
  }

  #abort(): void {
    const { signal } = this.#options;
    const mayBeStored = this.#inFlight !== null && (this.#isSending || this.#mayBeWritten);
    this.#fail(this.#transport.explainAbort(signal?.reason, signal, mayBeStored));
  }

  #fail(reason: unknown): void {
    if (this.#failure !== null) return;
    this.#failure = { reason };
    for (const { waiter } of this.#inFlight ?? []) waiter?.reject(reason);
    this.#queue.fail(reason);
    for (const { waiter } of this.#flushWaiters) waiter.reject(reason);
    this.#flushWaiters = [];
    this.#notifyCloseWaiters();
    this.#endLinger?.();
  }
}
