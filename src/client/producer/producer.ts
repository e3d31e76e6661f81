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
 */
import {
  CLIENT_ATTEMPTS_MAX,
  PRODUCER_BATCH_BYTES,
  PRODUCER_BATCH_RECORDS,
  PRODUCER_CALLS_WAITING_MAX,
  PRODUCER_QUEUE_BYTES,
} from "../core/limits.ts";
import type { RetryBudget, RetryOptions } from "../core/retry.ts";
import { isStreamError, StreamError } from "../core/stream-error.ts";
import type { AppendResult, ProducerStamp } from "../core/stream-handle.ts";
import type { Transport } from "../http/transport.ts";
import { epochAbove, generateEpoch, sequenceReusedError } from "./epochs.ts";
import { checkProducerOptions } from "./option-checks.ts";
import { ProducerQueue, type QueuedRecord } from "./queue.ts";

/** Default capacity of a producer's queue, in records. */
const PRODUCER_QUEUE_RECORDS = 10_000;

export interface ProducerOptions<Result extends TakenBatch = TakenBatch> {
  /** Identifies the writer across restarts: 1 to 1,024 bytes. Concurrent writers need different ids. */
  readonly id: string;
  /**
   * Increment this each time the writer starts: a higher epoch fences all lower ones.
   * @default 0; derived from the clock with `claim` or `isShared`
   */
  readonly epoch?: number;
  /** The sequence number of the first request: 0 in a new epoch, or the last one plus 1 to resume an epoch. @default 0 */
  readonly firstSeq?: number;
  /**
   * Chooses the epoch automatically, for writers that cannot store theirs. The producer starts with an epoch derived from the
   * clock. If its first request is `fenced`, it takes the stream's epoch plus 1 instead of failing. If two writers claim an id
   * concurrently, the later one wins.
   * @default false
   */
  readonly claim?: boolean;
  /**
   * Lets independent writers use this id concurrently. A writer that is `fenced` takes the id back at any request, unless a
   * response was lost and its batch may have been written. Omit `epoch`: if others may use the same value, the writer cannot know
   * that the epoch is its own until its first batch succeeds. Use this for many short-lived writers, because a stream remembers
   * each id for days and holds at most 10,000.
   * @default false
   */
  readonly isShared?: boolean;
  /** How long to wait for more records before sending, in milliseconds. Trades latency for larger batches. @default 0 */
  readonly lingerMs?: number;
  /**
   * Maximum batch size in bytes; a larger record is sent alone. Halved if the server rejects a batch as too large.
   * @default 1032192
   */
  readonly batchBytesMax?: number;
  /** Maximum records per batch, 1 to 10,000. @default 1000 */
  readonly batchRecordsMax?: number;
  /** Maximum bytes queued or in flight. A higher value uses more memory but makes callers wait less. @default 16777216 */
  readonly queueBytesMax?: number;
  /** Maximum records queued or in flight. @default 10000 */
  readonly queueRecordsMax?: number;
  /** Retry limits for each outage. @default the client's `retry` */
  readonly retry?: RetryOptions;
  /** Called, in order, for each request that the stream accepted, with the number of records in it. */
  readonly onBatch?: (result: Result, count: number) => void;
  /** Aborts the producer immediately. The batch in flight may still be written. */
  readonly signal?: AbortSignal;
}

/** The fields of an append result that a producer needs. */
export type TakenBatch = Pick<AppendResult<unknown>, "isClosed" | "isDuplicate" | "producerSeq">;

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
  readonly resolve: () => void;
  readonly reject: (reason: unknown) => void;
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
  readonly id: string;
  readonly #link: ProducerLink<Input, Result, Ack, Fields>;
  readonly #transport: Transport;
  readonly #options: ProducerOptions<Result>;
  readonly #queue: ProducerQueue<QueuedRecord<Ack>>;
  /** Reduced after the server or a gateway rejects a batch as too large. */
  #batchBytesMax: number;
  readonly #batchRecordsMax: number;
  readonly #onAbort = () => this.#fail(this.#options.signal?.reason);
  #epoch: number;
  #nextSeq: number;
  #hasSent = false;
  /** True if no other writer uses the current epoch, so any duplicate is our own request, possibly resent by a gateway. */
  #isEpochOurs: boolean;
  /** True if a failed attempt to send the current batch, possibly by a previous producer, may have been written. */
  #mayBeWritten = false;
  /** Number of epoch claims since the last acknowledgement. */
  #claims = 0;
  #isRunning = false;
  #inFlight: readonly QueuedRecord<Ack>[] = [];
  /** Running totals of the records accepted from callers and of those acknowledged. */
  #acceptedCount = 0;
  #settledCount = 0;
  #flushWaiters: FlushWaiter[] = [];
  #endLinger: (() => void) | null = null;
  #failure: { readonly reason: unknown } | null = null;
  #isClosing = false;
  /** True if the last batch must also close the stream. */
  #isStreamCloseDue = false;
  #closed: Promise<void> | null = null;

  /** Use the methods of a stream handle instead of calling this constructor. */
  constructor(transport: Transport, link: ProducerLink<Input, Result, Ack, Fields>, options: ProducerOptions<Result>) {
    checkProducerOptions(options);
    this.id = options.id;
    this.#transport = transport;
    this.#link = link;
    this.#options = options;
    const isGenerated = options.epoch === undefined && (options.claim === true || this.#isShared);
    this.#epoch = isGenerated ? generateEpoch(transport.seams, this.#isShared) : (options.epoch ?? 0);
    this.#isEpochOurs = isGenerated || options.firstSeq !== undefined;
    this.#nextSeq = options.firstSeq ?? 0;
    this.#batchBytesMax = options.batchBytesMax ?? PRODUCER_BATCH_BYTES;
    this.#batchRecordsMax = options.batchRecordsMax ?? PRODUCER_BATCH_RECORDS;
    this.#queue = new ProducerQueue({
      bytesMax: options.queueBytesMax ?? PRODUCER_QUEUE_BYTES,
      recordsMax: options.queueRecordsMax ?? PRODUCER_QUEUE_RECORDS,
      waitingMax: PRODUCER_CALLS_WAITING_MAX,
    });
    if (options.signal?.aborted) this.#failure = { reason: options.signal.reason };
    else options.signal?.addEventListener("abort", this.#onAbort, { once: true });
  }

  /** The current epoch. With `claim`, it may change until the first acknowledgement. */
  get epoch(): number {
    return this.#epoch;
  }

  /** The sequence number of the next new request. */
  get nextSeq(): number {
    return this.#nextSeq;
  }

  /** The number of records accepted but not yet acknowledged. */
  get pendingCount(): number {
    return this.#acceptedCount - this.#settledCount;
  }

  /**
   * Queues a record. Resolves once it is queued, not when it is durable; use `flush` for that. Records are sent in call order.
   * Rejects with `producer_closed`, `queue_full`, or the error that failed the producer. A value that cannot be stored is
   * rejected with `bad_request`, and the producer continues.
   */
  async write(input: Input, fields?: Fields): Promise<void> {
    await this.#enqueue({ bytes: this.#encode(input, fields), waiter: null });
  }

  /** Queues a record and resolves once it is durable. Rejects like `write`, or with the error of its batch. */
  async append(input: Input, fields?: Fields): Promise<Ack> {
    const bytes = this.#encode(input, fields);
    return new Promise<Ack>((resolve, reject) => {
      this.#enqueue({ bytes, waiter: { resolve, reject } }).catch(reject);
    });
  }

  /** Resolves once all earlier records are durable, without waiting for `lingerMs`. Rejects with the error that failed the producer. */
  flush(): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure.reason);
    if (this.#settledCount >= this.#acceptedCount) return Promise.resolve();
    const flushed = new Promise<void>((resolve, reject) => this.#flushWaiters.push({ settledCount: this.#acceptedCount, resolve, reject }));
    this.#endLinger?.();
    return flushed;
  }

  /**
   * Stops accepting records and resolves once all are durable. With `closeStream`, the last batch also closes the stream,
   * atomically and idempotently. Later calls return the first call's result.
   */
  close({ closeStream = false }: { readonly closeStream?: boolean } = {}): Promise<void> {
    this.#closed ??= this.#finish(closeStream);
    return this.#closed;
  }

  /** Calls `close` without closing the stream. Supports `await using`. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async #finish(closeStream: boolean): Promise<void> {
    this.#isClosing = true;
    this.#isStreamCloseDue = closeStream;
    try {
      await this.flush();
      // No batch closed the stream, so send the close on its own.
      if (this.#isStreamCloseDue) await this.#sendBatch([], true);
    } catch (error) {
      this.#fail(error);
      throw error;
    } finally {
      this.#options.signal?.removeEventListener("abort", this.#onAbort);
    }
  }

  #encode(input: Input, fields: Fields | undefined): Uint8Array {
    if (this.#failure !== null) throw this.#failure.reason;
    if (this.#isClosing) throw new StreamError("producer_closed", `producer ${this.id} was closed and accepts no more records`);
    return this.#link.encode(input, fields);
  }

  #enqueue(record: QueuedRecord<Ack>): Promise<void> {
    const admitted = this.#queue.add(record);
    this.#acceptedCount += 1;
    if (this.#isBatchFull()) this.#endLinger?.();
    if (!this.#isRunning) {
      this.#isRunning = true;
      void this.#run();
    }
    return admitted;
  }

  async #run(): Promise<void> {
    try {
      while (this.#queue.count > 0) {
        await this.#linger();
        const batch = this.#queue.take(this.#batchBytesMax, this.#batchRecordsMax);
        const isLast = this.#queue.count === 0 && this.#queue.waitingCount === 0;
        if (batch.length > 0) await this.#sendBatch(batch, isLast && this.#isStreamCloseDue);
      }
    } catch (error) {
      this.#fail(error);
    } finally {
      this.#isRunning = false;
    }
  }

  /** Waits for more records to join the batch, at least until the caller's synchronous code has finished. */
  async #linger(): Promise<void> {
    const { lingerMs = 0 } = this.#options;
    if (lingerMs === 0 || this.#isBatchFull() || this.#flushWaiters.length > 0) return;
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

  async #sendBatch(batch: readonly QueuedRecord<Ack>[], close: boolean): Promise<void> {
    this.#inFlight = batch;
    // When resuming an epoch, the first batch may repeat one whose outcome a previous producer never learned.
    this.#mayBeWritten = this.#options.firstSeq !== undefined && !this.#hasSent;
    const budget = this.#transport.budget(this.#options.retry);
    const bodies = batch.map(({ bytes }) => bytes);
    for (;;) {
      const stamp = { id: this.id, epoch: this.#epoch, seq: this.#nextSeq };
      try {
        const result = await this.#link.send(bodies, stamp, close, this.#options.signal);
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
        if (isStreamError(error) && error.facts.isPartial === true) throw error;
        if (this.#claim(error) || this.#restartIfForgotten(error)) continue;
        if (this.#halve(error, batch)) return;
        // A server that is forced to stop also returns 503, and a WAL entry that it had started to write may survive.
        this.#mayBeWritten ||= isStreamError(error) && (error.isOutcomeUnknown || (error.status ?? 0) >= 500);
        await budget.again(error, this.#options.signal);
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
    this.#inFlight = [];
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
    if (this.#isShared || this.#options.claim === true) return this.#raiseEpoch(this.#epoch);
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
    this.#inFlight = [];
    this.#hasSent = true;
    this.#isEpochOurs ||= !result.isDuplicate;
    this.#claims = 0;
    this.#nextSeq = stamp.seq + 1;
    this.#settledCount += batch.length;
    for (const [index, { waiter }] of batch.entries()) waiter?.resolve(this.#link.ack(result, stamp, index));
    this.#queue.release(batch);
    const flushed = this.#flushWaiters.filter(({ settledCount }) => settledCount <= this.#settledCount);
    this.#flushWaiters = this.#flushWaiters.filter(({ settledCount }) => settledCount > this.#settledCount);
    for (const { resolve } of flushed) resolve();
    this.#options.onBatch?.(result, batch.length);
  }

  #fail(reason: unknown): void {
    if (this.#failure !== null) return;
    this.#failure = { reason };
    for (const { waiter } of this.#inFlight) waiter?.reject(reason);
    this.#queue.fail(reason);
    for (const { reject } of this.#flushWaiters) reject(reason);
    this.#flushWaiters = [];
    this.#endLinger?.();
  }
}
