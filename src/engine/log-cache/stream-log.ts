/**
 * The log cache's index of one stream: the cache positions of its record batches, oldest first. It has no object per entry,
 * because the garbage collector would have to trace millions of them.
 */
import { assert } from "../../lib/assert.ts";
import type { TailChange, TailFold } from "../records/tail-fold.ts";
import type { TailState } from "../records/tail-state.ts";
import { stableOffsetOf, type TransactionState } from "../records/transactions.ts";
import type { CachedSegment } from "./cached-segment.ts";

/** Shared by all logs without batches, and never written. */
const NO_POSITIONS: number[] = [];

/** What one interval between upload cuts changes in one stream. */
export interface StreamChanges {
  readonly log: StreamLog;
  /** The segment with the stream's last entry in the interval. */
  last: CachedSegment;
  /** The writer's own fold, until the stream gets an entry in a later interval. From then on, a copy. */
  tail: TailFold;
}

export class StreamLog {
  /** First offset that is not durable. */
  durableOffset: number;
  /** Change number of the last durable entry. */
  durableChangeNumber: number;
  /** As of the last durable entry. */
  durableTransactions: TransactionState | undefined;
  /** Segment number, in this registration's WAL, of the stream's last entry; 0 before the first. */
  lastNumber = 0;
  /** True while a session serves the stream, which keeps the log even if it is empty. */
  isHeld = false;
  /** The stream's changes in the newest interval that has any. Null once that interval is uploaded. */
  changes: StreamChanges | null = null;
  /** The cached batches below this offset may have records that were erased since, so reads go to the data objects. */
  erasedEnd = 0;
  /** Where the next entry begins. */
  #nextOffset: number;
  #positions = NO_POSITIONS;
  /** Positions before this index are evicted. */
  #head = 0;
  /** The position after the last entry, with or without records; 0 if no entry is cached. */
  #end = 0;

  constructor(
    readonly streamId: number,
    tail: TailState,
  ) {
    this.durableOffset = tail.nextOffset;
    this.durableChangeNumber = tail.changeNumber;
    this.durableTransactions = tail.transactions;
    this.#nextOffset = tail.nextOffset;
  }

  /** The first offset that is not durable, or belongs to a transaction whose end is not. */
  get stableOffset(): number {
    return stableOffsetOf(this.durableTransactions, this.durableOffset);
  }

  get isEmpty(): boolean {
    return this.#end === 0;
  }

  /** The offset after the last entry, durable or not. */
  get nextOffset(): number {
    return this.#nextOffset;
  }

  /** True if all cached entries are in data objects. */
  get isUploaded(): boolean {
    return this.changes?.last.isUploaded ?? true;
  }

  get batchCount(): number {
    return this.#positions.length - this.#head;
  }

  /** The position of a cached batch; index 0 is the oldest. Eviction shifts the indexes. */
  positionAt(index: number): number {
    const position = this.#positions[this.#head + index];
    assert(position !== undefined, "the log has a batch at the index");
    return position;
  }

  /** Returns a copy of the positions in `[from, to)`. */
  positionsBetween(from: number, to: number): number[] {
    return this.#positions.slice(this.#indexOf(from), this.#indexOf(to));
  }

  /** Adds an entry that ends at the position `end`. `batchPosition` is null if it has no records. */
  push({ baseOffset, nextOffset }: TailChange, batchPosition: number | null, end: number): void {
    assert(this.#nextOffset === baseOffset, "entries of a stream are consecutive");
    this.#nextOffset = nextOffset;
    this.#end = end;
    if (batchPosition === null) return;
    if (this.#positions === NO_POSITIONS) this.#positions = [batchPosition];
    else this.#positions.push(batchPosition);
  }

  /** Continues the log at `offset`, skipping lost offsets. The last entry must be durable. */
  skipTo(offset: number): void {
    assert(
      this.#nextOffset === this.durableOffset && offset >= this.durableOffset,
      "a log skips only forward, and only when it is fully durable",
    );
    this.durableOffset = offset;
    this.#nextOffset = offset;
  }

  /** Evicts the stream's oldest entry, which ends at the position `end`. No effect if an earlier log of the stream had that entry. */
  evict(end: number): void {
    if (this.#end <= end) this.#end = 0;
    if (this.batchCount === 0 || this.positionAt(0) >= end) return;
    this.#head += 1;
    if (this.#head * 2 <= this.#positions.length) return;
    this.#positions = this.batchCount === 0 ? NO_POSITIONS : this.#positions.slice(this.#head);
    this.#head = 0;
  }

  /** The index in `#positions` of the first batch at or after `position`. */
  #indexOf(position: number): number {
    let low = 0;
    let high = this.batchCount;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.positionAt(middle) < position) low = middle + 1;
      else high = middle;
    }
    return this.#head + low;
  }
}
