/** Finds the first record of a stream that is inside all of its retention limits. */
import type { Engine } from "../../../engine/engine.ts";
import type { Retention } from "../../../metadata/commands/retention.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";

export interface TrimPoint {
  /** At or above the stream's current trim point. */
  readonly startOffset: number;
  /** The time that the records below `startOffset` are older than, or null if the size limit decided. */
  readonly olderThanMs: number | null;
  /** How long until the oldest record inside the age limit leaves it. Null if there is no such record or limit. */
  readonly ageLeftMs: number | null;
  /** How many more bytes fit inside the size limit. Null if there is no such limit. */
  readonly bytesLeft: number | null;
}

export interface TrimSearch {
  readonly entry: StreamEntry;
  readonly retention: Retention;
  /** The durable tail, or any lower offset: records that are not counted can only make the trim point lower. */
  readonly end: number;
  /** Records with lower timestamps are outside the age limit. Null if there is no such limit. */
  readonly cutoffMs: number | null;
}

/** How close records of this size and age are to being trimmed. They reach the nearer limit at 1. */
export function shareOfLimits(retention: Retention, sizeBytes: number, ageMs: number): number {
  const shareOfSizeLimit = retention.bytes === null ? 0 : sizeBytes / retention.bytes;
  const shareOfAgeLimit = retention.ms === null ? 0 : ageMs / retention.ms;
  return Math.max(shareOfSizeLimit, shareOfAgeLimit);
}

/** Throws the same errors as a read. */
export async function findTrimPoint(engine: Pick<Engine, "findByTime" | "findBySize">, search: TrimSearch): Promise<TrimPoint> {
  const { entry, retention, end, cutoffMs } = search;
  let point: TrimPoint = { startOffset: entry.startOffset, olderThanMs: null, ageLeftMs: null, bytesLeft: null };
  if (retention.bytes !== null) {
    const { offset, keptBytes } = await engine.findBySize(entry, end, retention.bytes);
    point = { ...point, startOffset: offset, bytesLeft: Math.max(0, retention.bytes - keptBytes) };
  }
  if (cutoffMs !== null) {
    const { offset, timestampMs } = await engine.findByTime({ ...entry, startOffset: point.startOffset }, end, cutoffMs);
    if (offset > point.startOffset) point = { ...point, startOffset: offset, olderThanMs: cutoffMs };
    if (timestampMs !== null) point = { ...point, ageLeftMs: timestampMs - cutoffMs };
  }
  return point;
}

/** Returns 0 for a stream without a size limit. */
export function sizeLimitOf({ settings }: StreamEntry): number {
  return settings.retention?.bytes ?? 0;
}
