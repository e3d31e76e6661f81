/**
 * A producer's FIFO queue of unsent records, limited in bytes and count. When it is full, callers wait in order; the number of
 * waiting callers is limited too.
 */
import { StreamError } from "../core/errors/stream-error.ts";

export interface Waiter<Value> {
  resolve(value: Value): void;
  reject(reason: unknown): void;
}

export interface QueuedRecord<Ack> {
  readonly bytes: Uint8Array;
  /** The caller waiting for this record's acknowledgement, if any. */
  readonly waiter: Waiter<Ack> | null;
}

interface Waiting<Item> {
  readonly record: Item;
  readonly admission: Waiter<void> | null;
}

export interface QueueLimits {
  readonly bytesMax: number;
  readonly recordsMax: number;
  readonly waitingMax: number;
}

export class ProducerQueue<Item extends QueuedRecord<never>> {
  readonly #limits: QueueLimits;
  #records: Item[] = [];
  /** Index of the first queued record. Earlier entries have been taken. */
  #first = 0;
  /** Counts records from `add` until `release`. In-flight records are included so that the limit covers all memory. */
  #heldBytes = 0;
  #heldCount = 0;
  #waiting: Waiting<Item>[] = [];

  constructor(limits: QueueLimits) {
    this.#limits = limits;
  }

  /** The number of records available to `take`. */
  get count(): number {
    return this.#records.length - this.#first;
  }

  get heldBytes(): number {
    return this.#heldBytes;
  }

  /** The number of calls waiting for space. */
  get waitingCount(): number {
    return this.#waiting.length;
  }

  /** Whether `add` would queue the record at once. */
  admits(record: Item): boolean {
    return this.#waiting.length === 0 && this.#hasCapacity(record);
  }

  /**
   * Resolves `admission` once the record is queued. A record larger than the whole queue is accepted when nothing else is held. Throws
   * `queue_full` if too many calls are already waiting.
   */
  add(record: Item, admission: Waiter<void> | null): void {
    if (this.admits(record)) {
      this.#push(record);
      admission?.resolve();
      return;
    }
    const { waitingMax } = this.#limits;
    if (this.#waiting.length >= waitingMax) {
      throw new StreamError(
        "queue_full",
        `the producer's queue is full and ${waitingMax} calls are waiting; await each call before making the next`,
      );
    }
    this.#waiting.push({ record, admission });
  }

  /** Takes a batch from the front: at least one record, then as many as fit. */
  take(bytesMax: number, recordsMax: number): Item[] {
    let size = 0;
    let end = this.#first;
    for (const limit = Math.min(this.#records.length, this.#first + recordsMax); end < limit; end++) {
      size += this.#records[end]?.bytes.length ?? 0;
      if (size > bytesMax && end > this.#first) break;
    }
    const batch = this.#records.slice(this.#first, end);
    this.#first = end;
    if (this.#first * 2 >= this.#records.length) {
      this.#records = this.#records.slice(this.#first);
      this.#first = 0;
    }
    return batch;
  }

  /** Returns the most recently taken batch to the front of the queue. */
  putBack(batch: readonly Item[]): void {
    this.#records = [...batch, ...this.#records.slice(this.#first)];
    this.#first = 0;
  }

  /** Frees the capacity of an acknowledged batch and queues waiting records. */
  release(batch: readonly Item[]): void {
    for (const { bytes } of batch) this.#heldBytes -= bytes.length;
    this.#heldCount -= batch.length;
    let queuedCount = 0;
    for (const { record, admission } of this.#waiting) {
      if (!this.#hasCapacity(record)) break;
      this.#push(record);
      admission?.resolve();
      queuedCount += 1;
    }
    this.#waiting.splice(0, queuedCount);
  }

  /** Rejects all queued records and waiting calls. */
  fail(reason: unknown): void {
    const records = this.#records.slice(this.#first);
    const waiting = this.#waiting;
    this.#records = [];
    this.#first = 0;
    this.#heldBytes = 0;
    this.#heldCount = 0;
    this.#waiting = [];
    for (const { waiter } of records) waiter?.reject(reason);
    for (const { record, admission } of waiting) (admission ?? record.waiter)?.reject(reason);
  }

  #hasCapacity({ bytes }: Item): boolean {
    if (this.#heldCount === 0) return true;
    return this.#heldBytes + bytes.length <= this.#limits.bytesMax && this.#heldCount < this.#limits.recordsMax;
  }

  #push(record: Item): void {
    this.#records.push(record);
    this.#heldBytes += record.bytes.length;
    this.#heldCount += 1;
  }
}
