/**
 * The endings that the queue has yet to append to its stream of finished jobs. They hold no bodies, so their records must not be trimmed or
 * thinned. Pure.
 *
 * Each ending has a *number*, and they are appended in that order. After each load, the numbers go on from the time in microseconds, so
 * that none is used again after a restore.
 */

import type { Run } from "../../../../engine/cleaning/offset-runs.ts";
import { assert } from "../../../../lib/assert.ts";
import type { FinishedProgress, FinishedRow, QueueRecord } from "../format/record.ts";

const NUMBERS_PER_MS = 1000;
const BEHIND_MS = 60_000;
/** Only this many offsets at the start of a row can be holes. That is enough for a block of delayed jobs to need at most one row. */
const HOLE_BITS = 32;
/** Once the errors of the rows have this many characters, new ones are shortened. */
const ERROR_CHARACTERS_MAX = 4_000_000;
const SHORT_ERROR_CHARACTERS = 100;

export class FinishedRows {
  /** In the order of their numbers. The first may be partly appended. */
  #rows: FinishedRow[] = [];
  #progress: FinishedProgress = { from: 0, to: 0, partitionCount: 1 };
  #stops: readonly number[] = [];
  #nextSequence = 0;
  #hasAdded = false;
  #errorCharacters = 0;
  #changedRows: FinishedRow[] = [];
  /** The last row, for as long as it has not been written and so may grow. */
  #openRow: FinishedRow | null = null;
  #changed: Pick<QueueRecord, "finishedProgress" | "finishedStops"> | null = null;
  #loaded: FinishedRow[] = [];

  get rows(): readonly FinishedRow[] {
    return this.#rows;
  }

  get size(): number {
    return this.#rows.length;
  }

  get changedCount(): number {
    return this.#changedRows.length;
  }

  get hasChanges(): boolean {
    return this.#changed !== null || this.#changedRows.length > 0;
  }

  get progress(): FinishedProgress {
    return this.#progress;
  }

  /** The number of the first ending that waits, or `nextSequence` if there is none. */
  get firstSequence(): number {
    return Math.max(this.#progress.from, this.#rows[0]?.sequence ?? this.#nextSequence);
  }

  get nextSequence(): number {
    return this.#nextSequence;
  }

  /** The number at which a new batch must end, at the latest. */
  get nextBatchBoundary(): number {
    const { firstSequence } = this;
    return this.#stops.find((stop) => stop > firstSequence) ?? this.#nextSequence;
  }

  /** Whether an ending has waited for more than a minute. */
  isBehind(nowMs: number): boolean {
    const [oldest] = this.#rows;
    return oldest !== undefined && nowMs - oldest.endedAtMs > BEHIND_MS;
  }

  /** Gives the row its number, or joins it to the previous row. */
  add(row: FinishedRow): void {
    assert(row.count > 0, "a row has a finished job");
    if (!this.#hasAdded) this.skipNumbersBelow(row.endedAtMs * NUMBERS_PER_MS);
    this.#hasAdded = true;
    if (row.error !== null && this.#errorCharacters >= ERROR_CHARACTERS_MAX) row.error = shortened(row.error);
    if (this.#openRow === null || !tryJoin(this.#openRow, row)) {
      row.sequence = this.#nextSequence;
      this.#rows.push(row);
      this.#changedRows.push(row);
      this.#errorCharacters += row.error?.length ?? 0;
      this.#openRow = row;
    }
    this.#nextSequence = endSequenceOf(this.#openRow);
  }

  skipNumbersBelow(number: number): void {
    this.#nextSequence = Math.max(this.#nextSequence, number);
    this.#openRow = null;
  }

  beginBatch(to: number, partitionCount: number): void {
    assert(this.#progress.to <= this.#progress.from, "a batch begins after the previous one has been appended");
    assert(to <= this.#nextSequence, "a batch has only jobs that have ended");
    this.#setProgress({ from: this.#progress.from, to, partitionCount });
  }

  /** Forgets the endings below this number. */
  removeBelow(number: number): void {
    if (number <= this.#progress.from) return;
    this.#setProgress({ ...this.#progress, from: number, to: number });
    const keptIndex = this.#rows.findIndex((row) => endSequenceOf(row) > number);
    const removed = this.#rows.splice(0, keptIndex < 0 ? this.#rows.length : keptIndex);
    this.#errorCharacters -= countErrorCharacters(removed);
    this.#stops = this.#stops.filter((stop) => stop > number);
    this.#openRow = null;
  }

  /** Makes the endings from this number on wait again. `stored` are all rows in the hidden stream, which need not be written again. */
  rewind(from: number, stored: readonly FinishedRow[]): void {
    assert(from < this.#progress.from, "a rewind skips no finished job");
    this.#setProgress({ ...this.#progress, from, to: from });
    this.#adopt(stored);
  }

  addBatchBoundaries(stops: readonly number[]): void {
    const added = stops.filter((stop) => stop > this.#progress.to);
    if (added.length === 0) return;
    this.#stops = [...new Set([...this.#stops, ...added])].sort((left, right) => left - right);
    this.#changed = { ...this.#changed, finishedStops: this.#stops };
    this.skipNumbersBelow(this.#stops.at(-1) ?? 0);
  }

  /** Call it if a restore has lost the stream's records from `offset` on, because other jobs will get their offsets. */
  forgetRecords(streamId: number, offset: number): void {
    this.#openRow = null;
    for (const row of this.#rows) {
      if (row.streamId !== streamId || row.offset + row.storedCount <= offset) continue;
      row.storedCount = Math.max(0, offset - row.offset);
      this.#changedRows.push(row);
    }
  }

  /** Yields the offsets of the stream whose records are still needed, in no particular order. */
  *neededRuns(streamId: number): Generator<Run> {
    for (const row of this.#rows) {
      const appendedCount = Math.max(0, this.#progress.from - row.sequence);
      if (row.streamId !== streamId || appendedCount >= row.storedCount) continue;
      yield { from: row.offset + appendedCount, to: row.offset + row.storedCount };
    }
  }

  /** Returns the lowest offset of the stream that is still needed, which is infinite if there is none. */
  firstNeededOffset(streamId: number): number {
    return this.neededRuns(streamId).reduce((firstNeeded, { from }) => Math.min(firstNeeded, from), Number.POSITIVE_INFINITY);
  }

  takeChange(): QueueRecord {
    const change = { ...(this.#changedRows.length > 0 && { finished: this.#changedRows }), ...this.#changed };
    this.#changedRows = [];
    this.#changed = null;
    this.#openRow = null;
    return change;
  }

  /** Returns what a snapshot needs besides the rows. That is nothing if the queue has never had the setting. */
  snapshotHead(): QueueRecord {
    return {
      ...(this.#progress.to > 0 && { finishedProgress: this.#progress }),
      ...(this.#stops.length > 0 && { finishedStops: this.#stops }),
    };
  }

  apply({ finished = [], finishedProgress, finishedStops }: QueueRecord): void {
    for (const row of finished) this.#loaded.push(row);
    this.#progress = finishedProgress ?? this.#progress;
    this.#stops = finishedStops ?? this.#stops;
  }

  finishLoad(): void {
    this.#adopt(this.#loaded);
    this.#loaded = [];
    const last = this.#rows.at(-1);
    this.#nextSequence = Math.max(this.#progress.to, this.#stops.at(-1) ?? 0, last === undefined ? 0 : endSequenceOf(last));
  }

  #adopt(stored: readonly FinishedRow[]): void {
    const latest = new Map<number, FinishedRow>();
    for (const row of stored) if (endSequenceOf(row) > this.#progress.from) latest.set(row.sequence, row);
    this.#rows = [...latest.values()].sort((left, right) => left.sequence - right.sequence);
    this.#errorCharacters = countErrorCharacters(this.#rows);
  }

  #setProgress(progress: FinishedProgress): void {
    this.#progress = progress;
    this.#changed = { ...this.#changed, finishedProgress: progress };
  }
}

/** Returns the number after the row's last. */
export function endSequenceOf({ sequence, count }: FinishedRow): number {
  return sequence + count;
}

export function isHole({ holes }: FinishedRow, index: number): boolean {
  return index < HOLE_BITS && (holes & (1 << index)) !== 0;
}

/** Extends `last` by the jobs of `row`, if they differ only in their offsets. */
function tryJoin(last: FinishedRow, row: FinishedRow): boolean {
  if (row.kind === "unread" || !haveEndedAlike(last, row)) return false;
  if (row.kind === "counted") {
    last.jobCount += row.jobCount;
    return true;
  }
  const index = row.offset - last.offset;
  const isNear = index === last.count || (index > last.count && index <= HOLE_BITS);
  if (!isNear || !wereSentTogether(last, row)) return false;
  for (let hole = last.count; hole < index; hole++) last.holes |= 1 << hole;
  last.count = index + 1;
  if (row.storedCount > 0) last.storedCount = last.count;
  return true;
}

function haveEndedAlike(last: FinishedRow, row: FinishedRow): boolean {
  if (last.kind !== row.kind || last.streamId !== row.streamId || last.outcome !== row.outcome) return false;
  if (last.endedAtMs !== row.endedAtMs || last.startedAtMs !== row.startedAtMs || last.attempts !== row.attempts) return false;
  return last.error === row.error && last.failedStep === row.failedStep && last.duplicateOf === row.duplicateOf;
}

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
