/**
 * Decides how long a queue delays its trim for a reader (a consumer group or a subscription) that has not read the finished jobs yet. Pure.
 *
 * The rule applies to each partition separately. A lag is the queue's note about one reader in one partition, and goes through these
 * stages:
 * 1. Waiting: the reader is behind, and the queue keeps its records. Whenever the reader's position moves, the wait starts again.
 * 2. Overdue: the position has stood still for 7 days. The reader gets one more hour, its grace period (`grace-period.ts`).
 * 3. Timed out (`isTimedOut`): the queue trims past the reader, and notes in `skippedTo` how far it could trim at that time.
 * 4. If the reader is active after that, the queue waits again as in stage 1, but only for the records from `skippedTo` on.
 */
import { QUEUE_READER_WAIT_MS } from "../../../domain/limits.ts";
import type { View } from "../../../metadata/state/view.ts";
import { breakSince, isRestoreOrAcceptedLoss } from "../../coordination/history-break.ts";
import type { ReaderProgress } from "../../readers/reader.ts";
import { queuesOf } from "../definitions/directory.ts";
import { activeLagsOf, type ReaderLag } from "./reader-lag-format.ts";

/** A reader's position in one partition. A reader can keep only the records from `startOffset` to `removableBelow`. */
export interface ReaderPosition {
  readonly reader: ReaderProgress;
  readonly streamId: number;
  readonly position: number;
  /** The stream's trim point. */
  readonly startOffset: number;
  /** No queue needs the records below this offset. */
  readonly removableBelow: number;
}

export interface LagTime {
  /** The cluster's time. */
  readonly nowMs: number;
  /** A lag whose `sinceMs` is at or before this time has had its 7 days and its grace period, and now times out. */
  readonly expiredUpToMs: number;
}

/**
 * Returns the reader's lag, which records where the reader stands and since when. Returns null if the reader is not behind and has not
 * timed out. `last` is its lag at the previous trim.
 */
export function nextLag(readerPosition: ReaderPosition, last: ReaderLag | undefined, { nowMs, expiredUpToMs }: LagTime): ReaderLag | null {
  const { reader, streamId, position, startOffset, removableBelow } = readerPosition;
  const { readerId, isUnreachable, stream, activeAtMs } = reader;
  // If the reader has moved, its last lag no longer counts, and the 7 days begin again.
  const previous = last?.position === position ? last : undefined;
  const skippedTo = previous?.skippedTo ?? 0;
  // The highest of these three offsets is the first record that the reader can still claim. Could the queue otherwise remove it?
  const isBehind = Math.max(startOffset, position, skippedTo) < removableBelow;
  const newLag: ReaderLag = { readerId, isUnreachable, stream, streamId, position, sinceMs: nowMs, skippedTo, isTimedOut: false };
  if (previous?.isTimedOut === true) {
    // Check for activity rather than progress, because a reader cannot make progress while its records are trimmed before it reads
    // them.
    const hasReturned = activeAtMs > previous.sinceMs;
    return isBehind && hasReturned ? newLag : previous;
  }
  if (!isBehind) return null;
  if (previous === undefined) return newLag;
  if (previous.sinceMs <= expiredUpToMs) return { ...newLag, skippedTo: removableBelow, isTimedOut: true };
  // The wait goes on. The id is updated because the lag that unreachable readers share may now name another of them.
  return { ...previous, readerId };
}

/** Whether the reader has stood still for 7 days, and has not timed out yet. */
export function isOverdue({ sinceMs, isTimedOut }: ReaderLag, nowMs: number): boolean {
  return !isTimedOut && nowMs - sinceMs >= QUEUE_READER_WAIT_MS;
}

/**
 * Whether the lag must be ignored because a restore or a loss of data has come after it began. Both of its facts are then wrong:
 * - Its waiting time includes the age of the backup, during which the reader could not move.
 * - New records may get offsets below `skippedTo`, and would be trimmed unread.
 */
export function isVoid(view: View, { sinceMs }: ReaderLag): boolean {
  return isRestoreOrAcceptedLoss(breakSince(view, null, sinceMs));
}

/**
 * Whether a queue on one of the streams in `names` still counts on the reader. `idleMs` is the time since the reader was last used. A queue
 * counts on a reader that was used within 7 days, because it would wait for that reader, and on one for which it is waiting now.
 */
export function isAwaitedByQueue(view: View, readerId: number, names: readonly string[], idleMs: number): boolean {
  const queues = names.flatMap((name) => queuesOf(view, name));
  return queues.some((queue) => idleMs < QUEUE_READER_WAIT_MS || activeLagsOf(queue).some((lag) => lag.readerId === readerId));
}
