/**
 * Remembers the steps that have been deleted while their job's ending still waits for a stream of finished jobs (`finished/finished-steps.ts`).
 *
 * Usually a row has no text, and only says that the job had steps. It has their summary if a repair after a restore has rebuilt that, or if
 * release 0.11.0 has stored the row.
 *
 * `FinishedRows` gives each ended job a sequence number, and appends the jobs in that order. A summary's `neededBelow` is a number above
 * that of its job, so the summary can go once all jobs below it have been appended.
 */
import { MIB } from "../../../../lib/units.ts";
import type { SummaryRow } from "../format/record.ts";

/** The memory that a row takes besides its text. */
const ROW_OVERHEAD_BYTES = 150;
const SNAPSHOT_PART_BYTES = MIB;

function sizeOfSummary(text: string | null): number {
  return ROW_OVERHEAD_BYTES + Buffer.byteLength(text ?? "");
}

export class KeptSummaries {
  /** By the name of the job's stream of steps, in the order of `neededBelow`. */
  readonly #rows = new Map<string, SummaryRow>();
  #added: SummaryRow[] = [];

  get size(): number {
    return this.#rows.size;
  }

  get hasChanges(): boolean {
    return this.#added.length > 0;
  }

  find(name: string): SummaryRow | undefined {
    return this.#rows.get(name);
  }

  /** Rows must be added in the order of `neededBelow`, because `forgetUnneeded` removes them from the front. */
  add(row: SummaryRow): void {
    this.#put(row);
    this.#added.push(row);
  }

  /** Replaces all rows with stored ones, which may be repeated and in any order. */
  rebuildFrom(storedRows: readonly SummaryRow[]): void {
    this.#rows.clear();
    for (const row of storedRows.toSorted((left, right) => left.neededBelow - right.neededBelow)) this.#put(row);
  }

  /** Forgets the summaries of the jobs below `firstSequence`, which have been appended. That is not stored, because a load repeats it. */
  forgetUnneeded(firstSequence: number): void {
    for (const { name, neededBelow } of this.#rows.values()) {
      if (neededBelow > firstSequence) return;
      this.#rows.delete(name);
    }
  }

  takeAdded(): SummaryRow[] {
    const added = this.#added;
    this.#added = [];
    return added;
  }

  /** Returns all rows, in parts that each fit a record. */
  snapshot(): SummaryRow[][] {
    const parts: SummaryRow[][] = [];
    // This starts as full, so that the first row begins a part.
    let partBytes = SNAPSHOT_PART_BYTES;
    for (const row of this.#rows.values()) {
      if (partBytes >= SNAPSHOT_PART_BYTES) {
        parts.push([]);
        partBytes = 0;
      }
      parts.at(-1)?.push(row);
      partBytes += sizeOfSummary(row.text);
    }
    return parts;
  }

  /** A row that replaces another goes to the end of the order. */
  #put(row: SummaryRow): void {
    this.#rows.delete(row.name);
    this.#rows.set(row.name, row);
  }
}
