/**
 * Keeps count of a queue's dead letters, and knows which records of their stream are still dead letters. No other file changes that count
 * or the cursor of such a stream, which `test/source-rules.test.ts` enforces.
 *
 * A job that fails for good is appended to the queue's stream of dead letters. To redrive it is to make it a job again: the queue ingests
 * the dead letter, as it reads a new job from its source. A record stays in that stream after its job has been redriven or purged, so the
 * queue has a cursor there with two offsets:
 *
 * ```
 *   redriven and ingested, or purged  |  redriven, not ingested yet  |  dead letters
 *                                  position                         end
 * ```
 *
 * A redrive of all dead letters moves `end` to the stream's tail, and the queue then ingests the records up to there. A single dead letter
 * that is redriven or cancelled gets the override `skip` instead, which is a stored note for its offset (`entries/offset-overrides.ts`). So
 * a record of this queue is a dead letter unless it has been trimmed, lies below `end`, or has that override.
 *
 * Another queue may have that stream as its source, which makes it a dead-letter queue. If its workers finish a dead letter, this ledger
 * does not learn of it at once. It goes on counting that dead letter until a redrive or a purge asks the other queue and calls `remove`.
 */
import { assert } from "../../../lib/assert.ts";
import { type DeadLetterCursor, isRedriving } from "./format/cursors.ts";
import type { QueueState } from "./state.ts";

/** The offsets from `from` up to, but not including, `to`. */
export interface Range {
  readonly from: number;
  readonly to: number;
}

/** Beyond this many, a stream's oldest redrive is forgotten, and its jobs get the time of the next one. */
const REDRIVES_MAX = 1000;

interface Redrive {
  /** The redrive has taken the dead letters below this offset. */
  readonly end: number;
  readonly atMs: number;
}

export class DeadLetterLedger {
  /** For each stream, the redrives whose dead letters the cursor is still passing, oldest first. */
  readonly #redrives = new Map<number, Redrive[]>();

  /**
   * The age of a redriven job counts from its redrive. That time is not stored, so a load takes it from the entries that the redrive has
   * made. If there are none, the closest time is `storedAtMs`, at which the state was last written.
   */
  constructor(
    private readonly state: QueueState,
    storedAtMs: number,
  ) {
    for (const [streamId, cursor] of state.cursors) {
      if (!isRedriving(cursor)) continue;
      let atMs: number | null = null;
      for (const { sinceMs, leaseId } of state.entries.of(streamId)) {
        // An entry that has never been delivered has the lease id 0, and its `sinceMs` is still the time of the redrive.
        if (leaseId === 0) atMs = Math.max(atMs ?? 0, sinceMs);
      }
      for (const { sinceMs } of state.deferred.of(streamId)) atMs = Math.max(atMs ?? 0, sinceMs);
      this.#redrives.set(streamId, [{ end: cursor.end, atMs: atMs ?? storedAtMs }]);
    }
  }

  /** The name of the stream or topic that gets the dead letters. */
  get streamName(): string {
    return this.state.config.settings.deadLetters;
  }

  /**
   * The number of dead letters in the current stream that the queue has not redriven or dropped. A trim or a dead-letter queue may have
   * left fewer.
   */
  get count(): number {
    return this.state.totals.dead;
  }

  /** Returns when a dead letter that the cursor has yet to pass was redriven, or null if that is unknown. */
  redriveTimeOf(streamId: number, offset: number): number | null {
    return this.#redrives.get(streamId)?.find(({ end }) => offset < end)?.atMs ?? null;
  }

  /** Returns the first offset of the stream that may be a dead letter. */
  firstOffset(streamId: number): number {
    return Math.max(this.#cursorOf(streamId)?.end ?? 0, this.state.lookups.startOffsetOf(streamId));
  }

  /** Whether the record is still a dead letter. Several queues may share the stream, so pass only a record that this queue has appended. */
  has(streamId: number, offset: number): boolean {
    return !this.state.isRemoved({ streamId, offset }) && !this.hasTaken(streamId, offset);
  }

  /** Whether the dead letter has been taken, which means redriven or dropped. */
  hasTaken(streamId: number, offset: number): boolean {
    return offset < (this.#cursorOf(streamId)?.end ?? 0) || this.state.overrides.of(streamId)?.has(offset) === true;
  }

  /** Counts the offsets in the range that may be dead letters. The records of other queues are among them. */
  countOffsets(streamId: number, { from, to }: Range): number {
    return this.state.overrides.countLeft(streamId, Math.max(from, this.firstOffset(streamId)), to);
  }

  /**
   * Returns the lowest offset whose record a redriven job still needs, or null if there is none. A job needs its record until it is
   * settled, and has been copied to the stream of finished jobs if the queue has one.
   */
  firstRedrivenOffset(streamId: number): number | null {
    const cursor = this.#cursorOf(streamId);
    let firstNeeded = isRedriving(cursor) ? cursor.position : null;
    for (const { offset } of this.state.entries.of(streamId)) firstNeeded = Math.min(firstNeeded ?? offset, offset);
    const firstDeferred = this.state.deferred.firstOffsetIn(streamId);
    if (Number.isFinite(firstDeferred)) firstNeeded = Math.min(firstNeeded ?? firstDeferred, firstDeferred);
    for (const { from } of this.state.finished.neededRanges(streamId)) firstNeeded = Math.min(firstNeeded ?? from, from);
    return firstNeeded;
  }

  /**
   * Returns how many dead letters the queue has ever appended to a stream, or to the topic with this first segment. Unlike `count`, a
   * redrive or a purge does not lower it. The queue keeps this number only for the stream that it used last, and returns 0 for any other.
   */
  appendedTo(firstStreamId: number): number {
    const { appended } = this.state.totals;
    return appended?.streamId === firstStreamId ? appended.count : 0;
  }

  /**
   * Call it once for each batch of dead letters that has been appended. `firstStreamId` is null if the stream has been deleted since, and
   * `isCurrentStream` is false if the setting `deadLetters` now names another.
   */
  noteAppended(firstStreamId: number | null, count: number, isCurrentStream: boolean): void {
    if (isCurrentStream) this.recount(this.count + count);
    if (firstStreamId === null) return;
    this.state.setTotals({ appended: { streamId: firstStreamId, count: this.appendedTo(firstStreamId) + count } });
  }

  /** Takes back what `noteAppended` has counted. Call it for dead letters that a restore has lost, and that will be appended again. */
  noteUnappended(count: number): void {
    const appended = this.state.totals.appended ?? { streamId: 0, count: 0 };
    this.noteTaken(count);
    this.state.setTotals({ appended: { ...appended, count: Math.max(0, appended.count - count) } });
  }

  /** Lowers the count by dead letters that have been redriven or dropped. */
  noteTaken(count: number): void {
    this.recount(Math.max(0, this.count - count));
  }

  /** Sets the count. Call it when the queue has got another stream of dead letters, or its stream is gone. */
  recount(count: number): void {
    this.state.setTotals({ dead: count });
  }

  /**
   * Gives the stream a cursor if it has none. Call it when the setting `deadLetters` changes to another stream. A lookup of a job searches
   * the streams that have a cursor, so it then still finds the dead letters in the old one.
   */
  keepTrackOf(streamId: number): void {
    const first = this.firstOffset(streamId);
    if (!this.state.cursors.has(streamId)) this.state.moveDeadLetterCursor(streamId, first, first);
  }

  /**
   * Notes that the records at `offsets` are no longer dead letters, in one of two ways:
   * - The cursor moves past them, if no dead letter comes before them. `cleared` helps with that: it is a range in which the caller has
   *   found no dead letter left.
   * - Each other offset gets the override `skip`. If the stream has reached its limit of overrides, that offset is not noted at all.
   */
  remove(streamId: number, offsets: readonly number[], cleared: Range | null = null): void {
    const { state } = this;
    const first = this.firstOffset(streamId);
    // The first offset of a deleted stream is infinite.
    if (!Number.isFinite(first)) return;
    // While a redrive is being ingested, the cursor must stay, or it would pass over the redriven jobs.
    const mayMoveCursor = !isRedriving(this.#cursorOf(streamId));
    // `next` is where the cursor will be. It passes `cleared` if that range begins at or before the first possible dead letter.
    let next = mayMoveCursor && cleared !== null && cleared.from <= first ? Math.max(first, cleared.to) : first;
    for (const offset of offsets) {
      if (offset < next) continue;
      if (!state.overrides.isFull(streamId)) state.overrides.put({ streamId, offset, override: "skip" });
      else if (offset === next) next += 1;
    }
    if (!mayMoveCursor) return;
    // The cursor follows if the oldest dead letters are gone, so that their overrides are freed and their records can be trimmed.
    while (state.overrides.of(streamId)?.has(next) === true) next += 1;
    state.moveDeadLetterCursor(streamId, next, next);
  }

  /** Like `remove`, for dead letters that are being erased. Their number has no limit. */
  removeErased(streamId: number, offsets: readonly number[]): void {
    for (const offset of offsets) this.state.overrides.skipErased(streamId, offset);
    this.remove(streamId, []);
  }

  /** Makes jobs of all dead letters below `tail`. The queue ingests them as it ingests the records of its source. */
  redriveBelow(streamId: number, tail: number, nowMs: number): void {
    const cursor = this.#cursorOf(streamId);
    const first = this.firstOffset(streamId);
    if (tail <= first) return;
    // Keep the times of the earlier redrives whose dead letters have not all been ingested.
    const earlier = isRedriving(cursor) ? (this.#redrives.get(streamId) ?? []).filter(({ end }) => end > cursor.position) : [];
    this.#redrives.set(streamId, [...earlier, { end: tail, atMs: nowMs }].slice(-REDRIVES_MAX));
    // Dead letters that were trimmed before this redrive are not lost jobs, so the cursor passes them.
    this.state.moveDeadLetterCursor(streamId, isRedriving(cursor) ? cursor.position : first, tail);
  }

  /**
   * Whether `purgeBelow` may be called. It may not while redriven dead letters wait to be ingested, because it would move the cursor past
   * those jobs too. A purge that has nothing to drop moves no cursor, and is always allowed.
   */
  canPurgeBelow(streamId: number, tail: number): boolean {
    return tail <= this.firstOffset(streamId) || !isRedriving(this.#cursorOf(streamId));
  }

  /** Drops all dead letters below `tail`, by moving the cursor past them. */
  purgeBelow(streamId: number, tail: number): void {
    assert(this.canPurgeBelow(streamId, tail), "a purge of dead letters drops no redriven job");
    if (tail > this.firstOffset(streamId)) this.state.moveDeadLetterCursor(streamId, tail, tail);
  }

  /** Moves the cursor back to `offset`, if it is beyond that. Call it if a restore has lost the stream's records from there on. */
  rewind(streamId: number, offset: number): void {
    const { position = offset, end = offset } = this.#cursorOf(streamId) ?? {};
    this.state.moveDeadLetterCursor(streamId, Math.min(position, offset), Math.min(end, offset));
  }

  #cursorOf(streamId: number): DeadLetterCursor | undefined {
    const cursor = this.state.cursors.get(streamId);
    return cursor?.kind === "letters" ? cursor : undefined;
  }
}
