/**
 * Collects the slices of one page: consecutive records, up to a record limit and a byte limit. Empty records and headers count
 * as zero bytes but still cost time and memory, so framing has its own limit.
 */
import { assert } from "../../lib/assert.ts";
import { PAGE_FRAMING_BYTES_MAX } from "../../lib/limits.ts";
import type { RecordBatchView } from "../records/record-batch-view.ts";

/** Consecutive records `[from, to)` of one stored batch. */
export interface PageSlice {
  readonly batch: RecordBatchView;
  readonly from: number;
  readonly to: number;
}

export class PageBuilder {
  readonly slices: PageSlice[] = [];
  /** First offset not in the page. */
  next: number;
  /** No further record fits, or the end is reached. */
  isFull: boolean;
  #recordsLeft: number;
  #bytesLeft: number;
  #framingLeft = PAGE_FRAMING_BYTES_MAX;

  constructor(
    from: number,
    /** The offset at which the page ends at the latest. */
    readonly end: number,
    /** 0 means no limit. */
    recordsMax: number,
    /** The first record is taken even if it is larger. */
    bytesMax: number,
  ) {
    this.next = from;
    this.#recordsLeft = recordsMax === 0 ? Number.POSITIVE_INFINITY : recordsMax;
    this.#bytesLeft = bytesMax;
    this.isFull = from >= end;
  }

  /** Bytes that may still be taken. */
  get bytesLeft(): number {
    return this.#bytesLeft;
  }

  /** The stored bytes other than names, values and bodies: at least two per record and per header. */
  get framingBytes(): number {
    return PAGE_FRAMING_BYTES_MAX - this.#framingLeft;
  }

  /** Adds as many records as fit from a batch that contains the offset `next`. Offsets from `limit` on belong to another stream. */
  take(batch: RecordBatchView, limit = this.end): void {
    assert(batch.baseOffset <= this.next && this.next < batch.endOffset, "the batch holds the next record of the page");
    const from = this.next;
    const last = Math.min(limit, this.end, batch.endOffset);
    const recordsMax = Math.min(this.#recordsLeft, last - from);
    const fit = batch.fit(from, recordsMax, this.#bytesLeft, this.#framingLeft, this.slices.length === 0);
    if (fit.endOffset > from) {
      this.slices.push({ batch, from, to: fit.endOffset });
      this.next = fit.endOffset;
      this.#recordsLeft -= fit.endOffset - from;
      this.#bytesLeft -= fit.sizeBytes;
      this.#framingLeft -= fit.framingBytes;
    }
    const hasCapacity = this.#recordsLeft > 0 && this.#bytesLeft > 0 && this.#framingLeft > 0;
    this.isFull = this.next < last || this.next >= this.end || !hasCapacity;
  }
}
