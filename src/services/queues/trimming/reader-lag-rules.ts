/**
 * Decides for how long a queue waits for a reader that is behind. Pure.
 *
 * The rule applies to each partition separately. The queue waits while the reader's position moves. Once that has stood still for 7 days,
 * the queue passes the reader over. If the reader is active after that, the queue waits again, but only for later records.
 */
import { QUEUE_READER_WAIT_MS } from "../../../domain/limits.ts";
import type { View } from "../../../metadata/state/view.ts";
import { breakSince, isRestoreOrAcceptedLoss } from "../../coordination/history-break.ts";
import type { ReaderProgress } from "../../readers/reader.ts";
import { queuesOf } from "../directory.ts";
import { activeHoldsOf, type Hold } from "./reader-lag-format.ts";

/** A reader's position in one partition, in which only readers may still need the records from `from` to `to`. */
export interface Standing {
  readonly reader: ReaderProgress;
  readonly streamId: number;
  readonly position: number;
  readonly from: number;
  readonly to: number;
}

export interface HoldTime {
  /** The cluster's time. */
  readonly nowMs: number;
  /** The holds that began at or before this time have had their 7 days, and their last hour (`grace-period.ts`). */
  readonly expiredUpToMs: number;
}

/** Returns the reader's hold, or null if it needs none. `last` is its hold of the previous trim. */
export function nextHold(standing: Standing, last: Hold | undefined, { nowMs, expiredUpToMs }: HoldTime): Hold | null {
  const { reader, streamId, position, from, to } = standing;
  const { readerId, isUnreachable, stream, activeAtMs } = reader;
  const previous = last?.position === position ? last : undefined;
  const skippedTo = previous?.skippedTo ?? 0;
  const isBehind = Math.max(from, position, skippedTo) < to;
  const started: Hold = { readerId, isUnreachable, stream, streamId, position, sinceMs: nowMs, skippedTo, isPassedOver: false };
  if (previous?.isPassedOver === true) {
    // Progress cannot be the condition, because a reader can make none while its records are trimmed before it looks.
    const hasReturned = activeAtMs > previous.sinceMs;
    return isBehind && hasReturned ? started : previous;
  }
  if (!isBehind) return null;
  if (previous === undefined) return started;
  if (previous.sinceMs <= expiredUpToMs) return { ...started, skippedTo: to, isPassedOver: true };
  return { ...previous, readerId };
}

export function isOverdue({ sinceMs, isPassedOver }: Hold, nowMs: number): boolean {
  return !isPassedOver && nowMs - sinceMs >= QUEUE_READER_WAIT_MS;
}

/** A restore or a loss of data voids a hold. No reader could make progress in a backup, and new records may get the skipped offsets. */
export function isVoid(view: View, { sinceMs }: Hold): boolean {
  return isRestoreOrAcceptedLoss(breakSince(view, null, sinceMs));
}

/** Whether a queue on one of these streams waits for the reader, or would if it finished a job. `idleMs` is since the reader's last use. */
export function isAwaitedByQueue(view: View, readerId: number, names: readonly string[], idleMs: number): boolean {
  const queues = names.flatMap((name) => queuesOf(view, name));
  return queues.some((queue) => idleMs < QUEUE_READER_WAIT_MS || activeHoldsOf(queue).some((hold) => hold.readerId === readerId));
}
