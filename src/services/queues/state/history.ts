/**
 * How a queue's latest jobs have ended. Pure.
 *
 * Invariants:
 * - A job has an outcome only if the queue saw that end. Whatever is in doubt is forgotten, because no outcome is better than a wrong one.
 * - A row does not grow once it has been taken for a record, and its number gives its order. So a replay may meet rows twice and in any
 *   order, as it does if changes come between the parts of a snapshot.
 *
 * A lookup scans the rows from the latest one. An index would cost every job two changes of a map, and few jobs are ever looked up.
 */
import type { JobOrigin, JobOutcome } from "../../../wire/jobs.ts";
import type { EndedJob } from "../queue-service.ts";
import type { PurgedSpans, Span } from "./purged-spans.ts";
import type { EndsRow, HistoryRow, PurgeRow, QueueRecord } from "./record.ts";

export const PURGED_RANGES_MAX = 1000;
/** A record's time may come from another node than that of the purge. */
const CLOCK_MARGIN_MS = 1000;

/** The end of a single job. */
export interface End extends EndedJob {
  readonly outcome: Exclude<JobOutcome, "purged">;
  readonly attempts: number;
  /** The job has output, and the queue knows of no result. So its stream needs the event `removed`. */
  readonly owesEvent: boolean;
}

export interface HistoryPage {
  readonly jobs: readonly EndedJob[];
  /** The `before` of the next page, or null on the last. */
  readonly next: number | null;
}

export class History {
  /** Oldest first. Those before `#firstIndex` are forgotten, and are removed once they are half of all. */
  #ends: EndsRow[] = [];
  #firstIndex = 0;
  #nextNumber = 0;
  #purges: PurgeRow[] = [];
  #changedEnds: EndsRow[] = [];
  #changedPurges: PurgeRow[] = [];
  /** The stored rows by number, until `finishLoad`. */
  readonly #loadedEnds = new Map<number, EndsRow>();
  readonly #loadedPurges = new Map<number, PurgeRow>();

  /** `limit` returns the queue's `historyMax`. */
  constructor(private readonly limit: () => number) {}

  get changedCount(): number {
    return this.#changedEnds.length;
  }

  /** The time of the last purge that is remembered. */
  get purgedAtMs(): number | undefined {
    return this.#purges.at(-1)?.endedAtMs;
  }

  /** The number of the oldest end that is remembered. */
  get #firstNumber(): number {
    return this.#nextNumber - this.limit();
  }

  add(end: End): void {
    if (this.limit() === 0) return;
    const last = this.#changedEnds.at(-1);
    if (last !== undefined && last.number + last.count === this.#nextNumber && continues(last, end)) last.count += 1;
    else {
      const { segmentId, offset, timestampMs } = end.origin;
      const { outcome, endedAtMs, attempts, owesEvent, duplicateOf } = end;
      const number = this.#nextNumber;
      const row = { number, segmentId, offset, count: 1, timestampMs, outcome, endedAtMs, attempts, owesEvent, duplicateOf };
      this.#ends.push(row);
      this.#changedEnds.push(row);
    }
    this.#nextNumber += 1;
  }

  addPurged(spans: PurgedSpans, endedAtMs: number): void {
    if (this.limit() === 0) return;
    for (const { segmentId, offset, count, sentFromMs } of spans.joined().slice(-PURGED_RANGES_MAX)) {
      const number = (this.#purges.at(-1)?.number ?? -1) + 1;
      const row = { number, segmentId, offset, count, sentFromMs, endedAtMs };
      if (this.#purges.push(row) > PURGED_RANGES_MAX) this.#purges.shift();
      if (this.#changedPurges.push(row) > PURGED_RANGES_MAX) this.#changedPurges.shift();
    }
  }

  /** Returns null if the job's end is not remembered. */
  find(origin: JobOrigin): EndedJob | null {
    const firstNumber = this.#firstNumber;
    for (let index = this.#ends.length - 1; index >= this.#firstIndex; index--) {
      const row = this.#ends[index];
      if (row === undefined || row.timestampMs !== origin.timestampMs || !covers(row, origin)) continue;
      const position = origin.offset - row.offset;
      return row.number + position >= firstNumber ? jobOf(row, position) : null;
    }
    const purge = this.limit() === 0 ? undefined : this.#purges.findLast((row) => covers(row, origin));
    if (purge === undefined || origin.timestampMs < purge.sentFromMs || origin.timestampMs > purge.endedAtMs + CLOCK_MARGIN_MS) return null;
    return { origin, outcome: "purged", endedAtMs: purge.endedAtMs, attempts: null, duplicateOf: null };
  }

  /** Lists the ends whose numbers are below `before`, latest first. Purged jobs are not listed. */
  list(before: number, limit: number): HistoryPage {
    const firstNumber = this.#firstNumber;
    const jobs: EndedJob[] = [];
    for (let index = this.#ends.length - 1; index >= this.#firstIndex; index--) {
      const row = this.#ends[index];
      if (row === undefined) break;
      const lowest = Math.max(row.number, firstNumber);
      for (let number = Math.min(row.number + row.count, before) - 1; number >= lowest; number--) {
        if (jobs.length === limit) return { jobs, next: number + 1 };
        jobs.push(jobOf(row, number - row.number));
      }
    }
    return { jobs, next: null };
  }

  /** Yields the jobs that have ended from `sinceMs` on and whose streams needed an event, latest first. */
  *owingEvents(sinceMs: number): Generator<EndedJob> {
    for (let index = this.#ends.length - 1; index >= this.#firstIndex; index--) {
      const row = this.#ends[index];
      if (row === undefined || row.endedAtMs < sinceMs) return;
      for (let position = 0; row.owesEvent && position < row.count; position++) yield jobOf(row, position);
    }
  }

  /** Forgets the ends of these offsets, and any later ones that share a row with them. */
  forget(span: Span): void {
    this.#changedEnds = this.#changedEnds.concat(cutRows(this.#ends, span));
    this.#changedPurges = this.#changedPurges.concat(cutRows(this.#purges, span));
  }

  takeChangedEnds(): EndsRow[] {
    const rows = this.#changedEnds;
    this.#changedEnds = [];
    if (rows.length > 0) this.#dropOldEnds();
    return rows;
  }

  takeChangedPurges(): PurgeRow[] {
    return this.#changedPurges.splice(0);
  }

  #dropOldEnds(): void {
    const firstNumber = this.#firstNumber;
    for (let row = this.#ends[this.#firstIndex]; row !== undefined; row = this.#ends[this.#firstIndex]) {
      if (row.number + row.count > firstNumber) break;
      this.#firstIndex += 1;
    }
    if (2 * this.#firstIndex < this.#ends.length) return;
    this.#ends = this.#ends.slice(this.#firstIndex);
    this.#firstIndex = 0;
  }

  /** Yields the rows that exist at the first call. Later ones are in the records that are written meanwhile. */
  *allEnds(): Generator<EndsRow> {
    this.#dropOldEnds();
    yield* this.#ends.slice(this.#firstIndex);
  }

  allPurges(): PurgeRow[] {
    return [...this.#purges];
  }

  apply({ ends = [], purged = [] }: QueueRecord): void {
    for (const row of ends) this.#loadedEnds.set(row.number, row);
    for (const row of purged) this.#loadedPurges.set(row.number, row);
  }

  finishLoad(): void {
    const byNumber = (left: HistoryRow, right: HistoryRow): number => left.number - right.number;
    this.#ends = Array.from(this.#loadedEnds.values()).sort(byNumber);
    this.#purges = Array.from(this.#loadedPurges.values()).sort(byNumber).slice(-PURGED_RANGES_MAX);
    this.#loadedEnds.clear();
    this.#loadedPurges.clear();
    const last = this.#ends.at(-1);
    if (last === undefined) return;
    // A row that has been removed keeps its number, so that the numbers of all rows differ.
    this.#nextNumber = last.number + Math.max(1, last.count);
    this.#dropOldEnds();
  }
}

function covers(row: Span, { segmentId, offset }: JobOrigin): boolean {
  return row.segmentId === segmentId && row.offset <= offset && offset < row.offset + row.count;
}

function continues(row: EndsRow, { origin, outcome, endedAtMs, attempts, owesEvent, duplicateOf }: End): boolean {
  return (
    row.offset + row.count === origin.offset &&
    row.segmentId === origin.segmentId &&
    row.timestampMs === origin.timestampMs &&
    row.outcome === outcome &&
    row.endedAtMs === endedAtMs &&
    row.attempts === attempts &&
    row.owesEvent === owesEvent &&
    row.duplicateOf === duplicateOf
  );
}

/** Ends each row that overlaps the span where the span begins. Returns those rows. */
function cutRows<Cut extends HistoryRow>(rows: readonly Cut[], { segmentId, offset, count }: Span): Cut[] {
  const cut = rows.filter((row) => row.segmentId === segmentId && row.offset < offset + count && offset < row.offset + row.count);
  for (const row of cut) row.count = Math.max(0, offset - row.offset);
  return cut;
}

function jobOf({ segmentId, offset, timestampMs, outcome, endedAtMs, attempts, duplicateOf }: EndsRow, position: number): EndedJob {
  return { origin: { segmentId, offset: offset + position, timestampMs }, outcome, endedAtMs, attempts, duplicateOf };
}
