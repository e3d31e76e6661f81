/**
 * Records in the queue's own state which letters have left its dead-letter queue. They stay in their stream until it is trimmed, and would
 * be offered again if that queue were deleted or changed before then.
 */
import { MARKS_MAX } from "../state/marks.ts";
import type { QueueContext } from "./context.ts";

export interface TakenLetters {
  /** This queue has no letter left in `[from, to)`. */
  readonly from: number;
  readonly to: number;
  /** The letters that have left, which may also be beyond that range. */
  readonly offsets: readonly number[];
}

/** The first offset of a stream of dead letters that has not been redriven or purged. */
export function firstLetterOffset({ state, view }: QueueContext, streamId: number): number {
  return Math.max(state.cursors.get(streamId)?.end ?? 0, view.streamById(streamId)?.startOffset ?? 0);
}

/** Moves the cursor as far as no letter is left, and marks the others. Beyond the limit of marks, only the dead-letter queue knows. */
export function noteTakenLetters(context: QueueContext, streamId: number, { from, to, offsets }: TakenLetters): void {
  const { state, view } = context;
  const { position = 0, end = 0 } = state.cursors.get(streamId) ?? {};
  if (end === null || view.streamById(streamId) === null) return;
  const isRedriving = position < end;
  const first = firstLetterOffset(context, streamId);
  let next = !isRedriving && from <= first ? Math.max(first, to) : first;
  for (const offset of offsets) {
    const canMark = state.canStoreVersion2 && (state.marks.of(streamId)?.size ?? 0) < MARKS_MAX;
    if (offset >= next && canMark) state.marks.put([streamId, offset, "skip"]);
  }
  if (isRedriving) return;
  while (state.marks.of(streamId)?.has(next) === true) next += 1;
  state.moveCursor(streamId, next, next);
}
