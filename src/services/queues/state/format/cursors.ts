/** How far a queue has taken each stream that it reads. Pure. */

export interface SourceCursor {
  readonly kind: "source";
  /** The first offset that the queue has not taken. */
  readonly position: number;
}

/** The records from `position` to `end` have been redriven, and are still to be taken. Those from `end` on are dead letters. */
export interface LetterCursor {
  readonly kind: "letters";
  readonly position: number;
  readonly end: number;
}

export type Cursor = SourceCursor | LetterCursor;

/** Whether a redrive has left records that the queue has not taken yet. */
export function isRedriving(cursor: Cursor | undefined): cursor is LetterCursor {
  return cursor?.kind === "letters" && cursor.position < cursor.end;
}

/** Returns the offset up to which the queue takes the stream. */
export function endOf(cursor: Cursor): number {
  return cursor.kind === "letters" ? cursor.end : Number.POSITIVE_INFINITY;
}
