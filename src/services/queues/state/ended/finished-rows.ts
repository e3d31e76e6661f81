/**
 * The outbox for a queue's streams of finished jobs: that of the setting `finishedJobs`, and that of its kept jobs.
 *
 * A job is added in the same write that ends it, and removed once `finished/appender.ts` has appended it to that stream. Only its position
 * and its outcome are kept here. The appender reads the body from the source, so that record must not be removed until then.
 *
 * Jobs get sequence numbers in the order in which they end, and are appended in that order, one batch at a time:
 *
 *        appended       |   the batch in flight   |      waiting      |
 *                 progress.from              progress.to         nextSequence
 *
 * Neighbouring jobs that end in the same way share a row. If the offsets 10, 11 and 13 are acknowledged together, they become one row with
 * `offset` 10 and `count` 4, in which offset 12 is a hole. A hole uses up a sequence number too, so a job's number follows from its offset.
 *
 * Invariants:
 * - The rows are in the order of their sequence numbers, and do not overlap.
 * - No sequence number is used twice, because the stream recognizes a repeated batch by the number at which it ends.
 * - A row does not grow once it has been written.
 */

import type { Run } from "../../../../engine/cleaning/offset-runs.ts";
import { assert } from "../../../../lib/assert.ts";
import type { JobOrigin } from "../../../../wire/jobs.ts";
import type { FinishedProgress, FinishedRow, QueueRecord, SummaryRow } from "../format/record.ts";
import { chunksOf, type RecordPart, type StateTable } from "../format/state-table.ts";
import { KeptSummaries } from "./kept-summaries.ts";

const MICROSECONDS_PER_MS = 1000;
const BEHIND_MS = 60_000;
/**
 * Only this many offsets at the start of a row can be holes. Delayed jobs are kept in blocks of 32 offsets, so a purge needs at most one
 * row for each block.
 */
const HOLE_BITS = 32;
/** Once the errors of the rows have this many characters, new ones are shortened. */
const ERROR_CHARACTERS_MAX = 4_000_000;
const SHORT_ERROR_CHARACTERS = 100;

export class FinishedRows implements StateTable {
  /** Summaries of the steps of these jobs, if the steps have been deleted already. */
  readonly summaries = new KeptSummaries();
  /** The first row may be partly appended. */
  #rows: FinishedRow[] = [];
  #progress: FinishedProgress = { from: 0, to: 0, partitionCount: 1 };
  /**
   * The sequence numbers at which batches must end, in order. After a restore, some jobs are appended again, and the stream recognizes a
   * repeated batch only if it ends where it did before (`restore/finished-repair.ts`). They are stored as `finishedStops`.
   */
  #batchBoundaries: readonly number[] = [];
  #nextSequence = 0;
  #hasAddedSinceLoad = false;
  /** The total length of the errors in `#rows`. */
  #errorCharacters = 0;
  /** The last row, for as long as more jobs may be merged into it. */
  #growingRow: FinishedRow | null = null;
  /** These two go into the queue's next record. */
  #changedRows: FinishedRow[] = [];
  #otherChanges: Pick<QueueRecord, "finishedProgress" | "finishedStops"> | null = null;
  /** The stored rows, until `finishLoad`. */
  #loadedRows: FinishedRow[] = [];
  #loadedSummaries: SummaryRow[] = [];

  get rows(): readonly FinishedRow[] {
    return this.#rows;
  }

  /** The number of rows, which may be far below that of their jobs. */
  get size(): number {
    return this.#rows.length;
  }

  get changedCount(): number {
    return this.#changedRows.length;
  }

  get hasChanges(): boolean {
    return this.#otherChanges !== null || this.#changedRows.length > 0 || this.summaries.hasChanges;
  }

  get progress(): FinishedProgress {
    return this.#progress;
  }

  /** The sequence number of the oldest job that has not been appended, or `nextSequence` if there is none. */
  get firstSequence(): number {
    return Math.max(this.#progress.from, this.#rows[0]?.sequence ?? this.#nextSequence);
  }

  /** Every job that has ended so far has a lower sequence number. */
  get nextSequence(): number {
    return this.#nextSequence;
  }

  /** A new batch may include only the jobs below this sequence number. */
  get nextBatchBoundary(): number {
    const { firstSequence } = this;
    return this.#batchBoundaries.find((boundary) => boundary > firstSequence) ?? this.#nextSequence;
  }

  /** Whether a job has waited for its append for more than a minute. */
  isBehind(nowMs: number): boolean {
    const [oldest] = this.#rows;
    return oldest !== undefined && nowMs - oldest.endedAtMs > BEHIND_MS;
  }

  /** Returns false if no ending waits whose job was sent here, or was first sent here. */
  mayHave({ timestampMs, offset }: JobOrigin): boolean {
    return this.#rows.some(({ origin, firstOrigin, count }) => {
      if (origin === null || firstOrigin?.timestampMs === timestampMs) return true;
      return origin.timestampMs === timestampMs && origin.offset <= offset && offset < origin.offset + count;
    });
  }

  /** Adds jobs that have just ended. It merges them into the last row if it can, and otherwise keeps `row` and sets its `sequence`. */
  add(row: FinishedRow): void {
    assert(row.count > 0, "a row has a finished job");
    // A restore may have lost the latest sequence numbers, and none may be used twice. So after each load, the numbers jump to the current
    // time in microseconds. A queue uses less than one number for each microsecond, so that is above all earlier ones.
    if (!this.#hasAddedSinceLoad) this.#skipSequencesBelow(row.endedAtMs * MICROSECONDS_PER_MS);
    this.#hasAddedSinceLoad = true;
    if (row.error !== null && this.#errorCharacters >= ERROR_CHARACTERS_MAX) row.error = shortened(row.error);

    if (this.#growingRow !== null && canMerge(this.#growingRow, row)) merge(this.#growingRow, row);
    else {
      row.sequence = this.#nextSequence;
      this.#rows.push(row);
      this.#changedRows.push(row);
      this.#errorCharacters += row.error?.length ?? 0;
      this.#growingRow = row;
    }
    this.#nextSequence = endSequenceOf(this.#growingRow);
  }

  /**
   * Makes a batch of the jobs below the sequence number `to`. `partitionCount` is that of the stream of finished jobs. Both are stored, so
   * that the same batch is repeated after a crash.
   */
  beginBatch(to: number, partitionCount: number): void {
    assert(this.#progress.to <= this.#progress.from, "a batch begins after the previous one has been appended");
    assert(to <= this.#nextSequence, "a batch has only jobs that have ended");
    this.#setProgress({ from: this.#progress.from, to, partitionCount });
  }

  /** Forgets the jobs below this sequence number, because they have been appended or the setting was turned off. That ends the batch. */
  removeBelow(sequence: number): void {
    if (sequence <= this.#progress.from) return;
    this.#setProgress({ ...this.#progress, from: sequence, to: sequence });
    const firstKeptIndex = this.#rows.findIndex((row) => endSequenceOf(row) > sequence);
    const removed = this.#rows.splice(0, firstKeptIndex < 0 ? this.#rows.length : firstKeptIndex);
    this.#errorCharacters -= countErrorCharacters(removed);
    this.#batchBoundaries = this.#batchBoundaries.filter((boundary) => boundary > sequence);
    this.#growingRow = null;
    this.#forgetUnneededSummaries();
  }

  /**
   * Makes the jobs from the sequence number `from` on wait for their append again, because their stream may have lost them in a restore.
   * The rows come from the queue's hidden stream, so they need not be written again.
   */
  rewind(from: number, storedRows: readonly FinishedRow[], storedSummaries: readonly SummaryRow[]): void {
    assert(from < this.#progress.from, "a rewind skips no finished job");
    this.#setProgress({ ...this.#progress, from, to: from });
    this.#rebuildFrom(storedRows, storedSummaries);
  }

  /** Makes later batches end where batches ended before a restore. New jobs get sequence numbers beyond all of these. */
  addBatchBoundaries(boundaries: readonly number[]): void {
    const added = boundaries.filter((boundary) => boundary > this.#progress.to);
    if (added.length === 0) return;
    this.#batchBoundaries = [...new Set([...this.#batchBoundaries, ...added])].sort((left, right) => left - right);
    this.#otherChanges = { ...this.#otherChanges, finishedStops: this.#batchBoundaries };
    this.#skipSequencesBelow(this.#batchBoundaries.at(-1) ?? 0);
  }

  /**
   * Call it if a restore has lost the stream's records from `offset` on. New jobs will get those offsets, so no body may be read there.
   * This lowers `storedCount`, which is how many offsets at the start of a row may still have their records.
   */
  forgetRecords(streamId: number, offset: number): void {
    this.#growingRow = null;
    for (const row of this.#rows) {
      if (row.streamId !== streamId || row.offset + row.storedCount <= offset) continue;
      row.storedCount = Math.max(0, offset - row.offset);
      this.#changedRows.push(row);
    }
  }

  /** Yields the ranges of the stream's offsets whose records the appender has yet to read, in no particular order. */
  *neededRanges(streamId: number): Generator<Run> {
    for (const row of this.#rows) {
      const appendedCount = Math.max(0, this.#progress.from - row.sequence);
      if (row.streamId !== streamId || appendedCount >= row.storedCount) continue;
      yield { from: row.offset + appendedCount, to: row.offset + row.storedCount };
    }
  }

  /** Returns the lowest offset in `neededRanges`, or infinity if there is none. */
  firstNeededOffset(streamId: number): number {
    return this.neededRanges(streamId).reduce((lowest, { from }) => Math.min(lowest, from), Number.POSITIVE_INFINITY);
  }

  takeChanges(into: RecordPart<"finished" | "finishedProgress" | "finishedStops" | "summaries">): void {
    if (this.#changedRows.length > 0) into.finished = this.#changedRows;
    Object.assign(into, this.#otherChanges);
    this.#changedRows = [];
    this.#otherChanges = null;
    this.#growingRow = null;
    if (this.summaries.hasChanges) into.summaries = this.summaries.takeAdded();
  }

  /** Returns what a snapshot needs besides the rows. That is nothing if the queue has never had the setting. */
  snapshotHead(): QueueRecord {
    // A `rewind` to before the first batch sets `to` back to 0, but keeps the number of partitions.
    const hasProgress = this.#progress.to > 0 || this.#progress.partitionCount > 1;
    return {
      ...(hasProgress && { finishedProgress: this.#progress }),
      ...(this.#batchBoundaries.length > 0 && { finishedStops: this.#batchBoundaries }),
    };
  }

  /**
   * Lists the rows at once, whereas other tables yield theirs bit by bit. A repair after a restore needs all rows that wait now, including
   * those that leave the table while the snapshot is being written.
   */
  snapshot(): QueueRecord[] {
    const summaryParts = this.summaries.snapshot();
    return [...chunksOf(this.#rows).map((finished) => ({ finished })), ...summaryParts.map((summaries) => ({ summaries }))];
  }

  apply({ finished = [], finishedProgress, finishedStops, summaries = [] }: QueueRecord): void {
    for (const row of summaries) this.#loadedSummaries.push(row);
    for (const row of finished) this.#loadedRows.push(row);
    this.#progress = finishedProgress ?? this.#progress;
    this.#batchBoundaries = finishedStops ?? this.#batchBoundaries;
  }

  finishLoad(): void {
    this.#rebuildFrom(this.#loadedRows, this.#loadedSummaries);
    this.#loadedSummaries = [];
    this.#loadedRows = [];
    const lastRow = this.#rows.at(-1);
    const endOfRows = lastRow === undefined ? 0 : endSequenceOf(lastRow);
    this.#nextSequence = Math.max(endOfRows, this.#progress.to, this.#batchBoundaries.at(-1) ?? 0);
  }

  /** Keeps the stored rows that have jobs left to append. A snapshot or `forgetRecords` stores a row again, and the last copy counts. */
  #rebuildFrom(storedRows: readonly FinishedRow[], storedSummaries: readonly SummaryRow[]): void {
    const bySequence = new Map<number, FinishedRow>();
    for (const row of storedRows) {
      if (endSequenceOf(row) > this.#progress.from) bySequence.set(row.sequence, row);
    }
    this.#rows = [...bySequence.values()].sort((left, right) => left.sequence - right.sequence);
    this.#errorCharacters = countErrorCharacters(this.#rows);
    this.summaries.rebuildFrom(storedSummaries);
    this.#forgetUnneededSummaries();
  }

  #forgetUnneededSummaries(): void {
    this.summaries.forgetUnneeded(this.#rows.length === 0 ? Number.POSITIVE_INFINITY : this.firstSequence);
  }

  #skipSequencesBelow(sequence: number): void {
    this.#nextSequence = Math.max(this.#nextSequence, sequence);
    this.#growingRow = null;
  }

  #setProgress(progress: FinishedProgress): void {
    this.#progress = progress;
    this.#otherChanges = { ...this.#otherChanges, finishedProgress: progress };
  }
}

/** Returns the first sequence number after those of the row's jobs. */
export function endSequenceOf({ sequence, count }: FinishedRow): number {
  return sequence + count;
}

/** Whether the offset `row.offset + index` lies between the row's jobs without being one of them. */
export function isHole({ holes }: FinishedRow, index: number): boolean {
  return index < HOLE_BITS && (holes & (1 << index)) !== 0;
}

/**
 * Whether `last` can describe the jobs of the new `row` too. That depends on the row's kind:
 * - `unread` is a purged range of records that the queue has never read. It is never merged.
 * - `counted` is only a number of lost jobs, so two can be added up.
 * - `taken` is a single job. It must follow `last` directly, or after a gap that can be noted as holes.
 */
function canMerge(last: FinishedRow, row: FinishedRow): boolean {
  if (row.kind === "unread" || !haveEndedAlike(last, row)) return false;
  if (row.kind === "counted") return true;
  // A job that a redrive has moved has `firstOrigin`, which is where it was first sent. A row has room for only one.
  if (last.firstOrigin !== undefined || row.firstOrigin !== undefined) return false;
  // Only the first jobs of a row can have records, so an erased job would seem to have one again.
  if (row.storedCount > 0 && last.storedCount < last.count) return false;
  const index = row.offset - last.offset;
  const isAdjacent = index === last.count;
  const canGapBeHoles = index > last.count && index <= HOLE_BITS;
  return (isAdjacent || canGapBeHoles) && wereSentTogether(last, row);
}

/** Extends `last` by `row`, which is either a count of jobs or a single job. */
function merge(last: FinishedRow, row: FinishedRow): void {
  if (row.kind === "counted") {
    last.jobCount += row.jobCount;
    return;
  }
  const index = row.offset - last.offset;
  for (let hole = last.count; hole < index; hole++) last.holes |= 1 << hole;
  last.count = index + 1;
  if (row.storedCount > 0) last.storedCount = last.count;
}

/** Whether the two rows agree in everything but their positions. */
function haveEndedAlike(last: FinishedRow, row: FinishedRow): boolean {
  if (last.kind !== row.kind || last.streamId !== row.streamId || last.outcome !== row.outcome) return false;
  if (last.isErased !== row.isErased) return false;
  if (last.endedAtMs !== row.endedAtMs || last.startedAtMs !== row.startedAtMs || last.attempts !== row.attempts) return false;
  return last.error === row.error && last.failedStep === row.failedStep && last.duplicateOf === row.duplicateOf;
}

/** A row stores only its first job's origin, so the origin of each other job must follow from that and its offset. */
function wereSentTogether(last: FinishedRow, row: FinishedRow): boolean {
  if (last.origin === null || row.origin === null) return last.origin === row.origin;
  if (last.origin.segmentId !== row.origin.segmentId || last.origin.timestampMs !== row.origin.timestampMs) return false;
  return row.origin.offset - last.origin.offset === row.offset - last.offset;
}

/** Returns a copy, because a slice would keep the whole text in memory. */
function shortened(error: string): string {
  return Buffer.from(error.slice(0, SHORT_ERROR_CHARACTERS)).toString();
}

function countErrorCharacters(rows: readonly FinishedRow[]): number {
  return rows.reduce((sum, { error }) => sum + (error?.length ?? 0), 0);
}
