/** Decides for how long a queue waits for a reader that is behind. Pure. */
import { QUEUE_READER_WAIT_MS } from "../../../domain/limits.ts";
import { lastRestore } from "../../../metadata/state/restores.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { ReaderProgress } from "../../readers/reader.ts";
import type { Hold } from "./hold-format.ts";

export function positionSumOf({ positions }: ReaderProgress): number {
  return positions.reduce((sum, [, position]) => sum + position, 0);
}

/** A restore starts the time again, because no reader could make progress in a backup. */
export function timeWithoutProgressMs(view: View, { sinceMs }: Hold, nowMs: number): number {
  return Math.max(0, Math.floor(nowMs - Math.max(sinceMs, lastRestore(view)?.registeredAtMs ?? 0)));
}

export function isOverdue(view: View, hold: Hold, nowMs: number): boolean {
  return timeWithoutProgressMs(view, hold, nowMs) >= QUEUE_READER_WAIT_MS;
}

/**
 * Returns a reader's new hold (`hold-format.ts`), given its current positions. `previous` is its stored hold, if it was behind or passed
 * over at the last trim.
 */
export function nextHold(view: View, reader: ReaderProgress, previous: Hold | undefined, nowMs: number): Hold {
  const { readerId, stream, hasMembers } = reader;
  const positionSum = positionSumOf(reader);
  // A sum that falls is no progress: it also does that when a trim removes a whole segment of an elastic topic.
  const hasProgressed = previous !== undefined && positionSum > previous.positionSum;
  // If the queue has given up on a group that has members again, it waits again at once. It could otherwise trim the records that they are
  // reading, before their first commit shows any progress.
  const hasReturned = previous?.isPassedOver === true && hasMembers;
  if (previous === undefined || hasProgressed || hasReturned) {
    return { readerId, stream, positionSum, sinceMs: Math.floor(nowMs), isPassedOver: false };
  }
  return { ...previous, positionSum, isPassedOver: previous.isPassedOver || isOverdue(view, previous, nowMs) };
}
