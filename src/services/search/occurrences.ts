/** Finds given bytes in the records of a batch. One native search passes over all the records that lack them. */
import type { RecordBatchView, RecordCursor } from "../../engine/records/record-batch-view.ts";
import { bufferOf } from "./piece-search.ts";

export class Occurrences {
  readonly #isInMeta: boolean;
  #batch: RecordBatchView | null = null;
  /** No occurrence starts in `[#searchedFrom, #next)` of the batch's bytes. One starts at `#next`, unless that is the section's end. */
  #searchedFrom = 0;
  #next = 0;

  /** A record's meta has its key and its headers. */
  constructor(
    section: "meta" | "bodies",
    private readonly wanted: Uint8Array,
  ) {
    this.#isInMeta = section === "meta";
  }

  static areAnyIn(choices: readonly Occurrences[], cursor: RecordCursor): boolean {
    for (const occurrences of choices) if (occurrences.areIn(cursor)) return true;
    return false;
  }

  /** Whether the record's part of the section has the bytes. It is fastest for records in their order. */
  areIn(cursor: RecordCursor): boolean {
    const start = this.#isInMeta ? cursor.extrasStart : cursor.bodyStart;
    const end = this.#isInMeta ? cursor.metaEnd : start + Math.max(0, cursor.bodyLength);
    if (cursor.batch !== this.#batch || start > this.#next || start < this.#searchedFrom) this.#search(cursor.batch, start);
    return this.#next + this.wanted.length <= end;
  }

  #search(batch: RecordBatchView, start: number): void {
    const end = this.#isInMeta ? batch.bodiesStart : batch.end;
    const found = end - start < this.wanted.length ? -1 : bufferOf(batch.bytes, start, end).indexOf(this.wanted);
    this.#batch = batch;
    this.#searchedFrom = start;
    this.#next = found < 0 ? end : start + found;
  }
}
