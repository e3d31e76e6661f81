/** The order in which exported records were stored. */
import type { RecordOrigin } from "../input/reader.ts";

/**
 * The time comes first, because a key can move to a lower partition, and a recreated stream counts from 0 again. Within one millisecond,
 * a parent segment comes before its children, which have higher ids.
 */
export function byTime(left: RecordOrigin, right: RecordOrigin): number {
  return left.timestampMs - right.timestampMs || left.segment - right.segment || left.seq - right.seq;
}

export function bySegment(left: RecordOrigin, right: RecordOrigin): number {
  return left.segment - right.segment || byTime(left, right);
}

/** By segment, the time before which none of its records was appended. A node's clock may lag that of the parent segment's node. */
export type StartTimes = ReadonlyMap<number, number>;

export function withCorrectedTime(origin: RecordOrigin, startTimes: StartTimes): RecordOrigin {
  const startMs = startTimes.get(origin.segment) ?? 0;
  return origin.timestampMs < startMs ? { ...origin, timestampMs: startMs } : origin;
}
