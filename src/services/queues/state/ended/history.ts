/**
 * Remembers how a queue's latest jobs have ended, so that users can look them up and list them.
 *
 * Each outcome has its own ring buffer of `historyMax` jobs, so that a thousand successes or duplicates do not push out the one job that
 * was cancelled. Every end gets a number from one sequence that all rings share, which gives the order of a list. Purged jobs are kept as
 * ranges of offsets instead (`spans.ts`).
 *
 * Invariants:
 * - A job has an outcome only if the queue saw that end. Whatever is in doubt is forgotten, because a missing outcome does less harm than a
 *   wrong one.
 * - A row does not grow once it has been put into a record, and its number gives its order. So it does no harm if a load meets rows twice
 *   or out of order, as it does if changes come between the parts of a snapshot.
 *
 * A lookup scans the rows from the latest one. An index would cost every job two changes of a map, and few jobs are ever looked up.
 */
import type { JobOrigin, JobOutcome } from "../../../../wire/jobs.ts";
import type { EndedJob } from "../../definitions/queue-service.ts";
import type { EndsRow, HistoryRow, QueueRecord, SpanRow } from "../format/record.ts";
import { chunksOf, type RecordPart, type StateTable } from "../format/state-table.ts";
import { EndRing } from "./end-ring.ts";
import { covers, cutRows, type EndedSpans, type SegmentOffset, type Span } from "./spans.ts";

export const PURGED_RANGES_MAX = 1000;
/** A purged job's timestamp may be this much later than the purge, because the two times may come from different nodes. */
const CLOCK_MARGIN_MS = 1000;

/** The end of a single job. */
export interface End extends EndedJob {
  readonly outcome: Exclude<JobOutcome, "purged">;
  readonly attempts: number;
  /** The job has an output but no known result, so its readers must be told of its end by a last event, `removed`. */
  readonly needsEvent: boolean;
}

export interface HistoryPage {
  readonly jobs: readonly EndedJob[];
  /** The `before` of the next page, or null on the last. */
  readonly next: number | null;
}

export class History implements StateTable {
  readonly #ringOf: Readonly<Record<End["outcome"], EndRing>>;
  readonly #rings: readonly EndRing[];
  #nextNumber = 0;
  #purges: SpanRow[] = [];
  /** This and `#changedPurges` are the rows for the queue's next write. */
  #changedEnds: EndsRow[] = [];
  #changedPurges: SpanRow[] = [];
  /** The stored rows by number, until `finishLoad`. */
  readonly #loadedEnds = new Map<number, EndsRow>();
  readonly #loadedPurges = new Map<number, SpanRow>();

  /** `limit` returns the queue's `historyMax`. */
  constructor(private readonly limit: () => number) {
    this.#ringOf = {
      succeeded: new EndRing(limit),
      duplicate: new EndRing(limit),
      cancelled: new EndRing(limit),
      taken: new EndRing(limit),
    };
    this.#rings = Object.values(this.#ringOf);
  }

  get hasChanges(): boolean {
    return this.#changedEnds.length > 0 || this.#changedPurges.length > 0;
  }

  get changedCount(): number {
    return this.#changedEnds.length;
  }

  /** The time of the last purge that is remembered. */
  get purgedAtMs(): number | undefined {
    return this.#purges.at(-1)?.endedAtMs;
  }

  add(end: End): void {
    if (this.limit() === 0) return;
    const ring = this.#ringOf[end.outcome];
    // Extend the latest row if it has not been written yet, and this job follows it directly. Otherwise start a new row.
    const last = this.#changedEnds.at(-1);
    if (last !== undefined && last.number + last.count === this.#nextNumber && continues(last, end)) ring.grow(last);
    else {
      const { segmentId, offset, timestampMs } = end.origin;
      const { outcome, endedAtMs, attempts, needsEvent, duplicateOf } = end;
      const number = this.#nextNumber;
      const row = { number, segmentId, offset, count: 1, timestampMs, outcome, endedAtMs, attempts, needsEvent, duplicateOf };
      ring.push(row);
      this.#changedEnds.push(row);
    }
    this.#nextNumber += 1;
  }

  addPurged(spans: EndedSpans, endedAtMs: number): void {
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
    for (const ring of this.#rings) {
      const job = ring.find(origin);
      if (job !== null) return job;
    }
    // A purged range does not have its jobs' timestamps. They lie between `sentFromMs` and the time of the purge, so a job that was sent
    // outside that period merely has the same offset as a purged one.
    const purge = this.limit() === 0 ? undefined : this.#purges.findLast((row) => covers(row, origin));
    if (purge === undefined || origin.timestampMs < purge.sentFromMs || origin.timestampMs > purge.endedAtMs + CLOCK_MARGIN_MS) return null;
    return { origin, outcome: "purged", endedAtMs: purge.endedAtMs, attempts: null, duplicateOf: null };
  }

  /** Returns when the ended job at this segment and offset was sent. Returns null if that is unknown, or earlier than `sinceMs`. */
  timeOfJobAt(position: SegmentOffset, sinceMs: number): number | null {
    return this.#rings.map((ring) => ring.timeOfJobAt(position, sinceMs)).find((timeMs) => timeMs !== null) ?? null;
  }

  /** Lists the ends whose numbers are below `before`, latest first. Purged jobs are not listed. */
  list(before: number, limit: number): HistoryPage {
    // One end more than the page holds shows whether there is a next page.
    const ends = this.#rings.flatMap((ring) => [...ring.latestFirst(before).take(limit + 1)]);
    ends.sort((left, right) => right.number - left.number);
    const firstOfNextPage = ends[limit];
    return { jobs: ends.slice(0, limit).map(({ job }) => job), next: firstOfNextPage === undefined ? null : firstOfNextPage.number + 1 };
  }

  /**
   * Returns the jobs with `needsEvent` that have ended from `sinceMs` on, latest first. A crash may have kept them from getting the event.
   */
  needingEvent(sinceMs: number): EndedJob[] {
    return this.#rings.flatMap((ring) => [...ring.needingEvent(sinceMs)]).sort((left, right) => right.endedAtMs - left.endedAtMs);
  }

  /**
   * Forgets the ends of these offsets, because a restore has undone them. A row can only be shortened, so any later offsets in the same row
   * are forgotten too.
   */
  forget(span: Span): void {
    this.#changedEnds = this.#changedEnds.concat(this.#rings.flatMap((ring) => ring.forget(span)));
    this.#changedPurges = this.#changedPurges.concat(cutRows(this.#purges, span));
  }

  takeChanges(into: RecordPart<"ends" | "purged">): void {
    if (this.#changedEnds.length > 0) {
      into.ends = this.#changedEnds;
      this.#changedEnds = [];
      this.#dropOldEnds();
    }
    if (this.#changedPurges.length > 0) into.purged = this.#changedPurges.splice(0);
  }

  #dropOldEnds(): void {
    for (const ring of this.#rings) ring.dropOld();
  }

  snapshotHead(): QueueRecord {
    return this.#purges.length > 0 ? { purged: [...this.#purges] } : {};
  }

  /** Yields the rows that exist when its first record is taken. Later ones are in the records that are written meanwhile. */
  *snapshot(): Generator<QueueRecord> {
    this.#dropOldEnds();
    for (const ends of chunksOf(this.#rings.flatMap((ring) => ring.rows()))) yield { ends };
  }

  apply({ ends = [], purged = [] }: QueueRecord): void {
    for (const row of ends) this.#loadedEnds.set(row.number, row);
    for (const row of purged) this.#loadedPurges.set(row.number, row);
  }

  finishLoad(): void {
    const byNumber = (left: HistoryRow, right: HistoryRow): number => left.number - right.number;
    const ends = Array.from(this.#loadedEnds.values()).sort(byNumber);
    this.#purges = Array.from(this.#loadedPurges.values()).sort(byNumber).slice(-PURGED_RANGES_MAX);
    this.#loadedEnds.clear();
    this.#loadedPurges.clear();
    for (const row of ends) this.#ringOf[row.outcome].push(row);
    const last = ends.at(-1);
    if (last === undefined) return;
    // `forget` may have shortened the last row to no jobs. It still uses up one number, so that the numbers of all rows differ.
    this.#nextNumber = last.number + Math.max(1, last.count);
    this.#dropOldEnds();
  }
}

/** Whether the job comes directly after the row's last one, and has ended in the same way, so that the row can include it. */
function continues(row: EndsRow, { origin, outcome, endedAtMs, attempts, needsEvent, duplicateOf }: End): boolean {
  return (
    row.offset + row.count === origin.offset &&
    row.segmentId === origin.segmentId &&
    row.timestampMs === origin.timestampMs &&
    row.outcome === outcome &&
    row.endedAtMs === endedAtMs &&
    row.attempts === attempts &&
    row.needsEvent === needsEvent &&
    row.duplicateOf === duplicateOf
  );
}
