/** Where a read starts. */

/**
 * `start` is the trim point and `tail` the durable tail. An offset below the first throws `offset_gone`, above the second `bad_request`.
 * `default` is `start` on a stream with retention, whose readers expect old records to be gone, and offset 0 on any other.
 */
export type ReadPosition = number | "default" | "start" | "tail" | SincePosition | LastPosition | TaggedPosition;

/** The first record whose timestamp is at least `sinceMs`, or the durable tail if there is none. */
export interface SincePosition {
  readonly sinceMs: number;
}

/** `lastCount` records before the durable tail, or the trim point if the stream has fewer. */
export interface LastPosition {
  readonly lastCount: number;
}

/** `offset` in the stream with that id, and `start` in any other. Its reader may have followed an earlier stream of the same name. */
export interface TaggedPosition {
  readonly offset: number;
  readonly streamId: number;
}

/** A reader that does not know the stream's id gets the offset alone. */
export function tagOffset(offset: number, streamId: number | null): number | TaggedPosition {
  return streamId === null ? offset : { offset, streamId };
}

export function isTaggedPosition(position: ReadPosition): position is TaggedPosition {
  return typeof position === "object" && "streamId" in position;
}

/** Returns what the position means in the stream with this id. */
export function positionIn(streamId: number, position: ReadPosition): Exclude<ReadPosition, TaggedPosition> {
  if (!isTaggedPosition(position)) return position;
  return position.streamId === streamId ? position.offset : "start";
}

export function isSincePosition(position: ReadPosition): position is SincePosition {
  return typeof position === "object" && "sinceMs" in position;
}

/** Whether an append can change the offset that the position stands for. A response to such a read must not be cached. */
export function isRelativePosition(position: ReadPosition): boolean {
  return position === "tail" || (typeof position === "object" && !isTaggedPosition(position));
}
