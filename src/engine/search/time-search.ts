/**
 * Finds the first record at or after a time. Timestamps never decrease within a stream, across forks too, so this is a binary
 * search over offsets. Each step reads one batch and rules out all of it, so a search reads about log2(blocks) blocks.
 */
import { isPicoError } from "../../lib/errors.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { LocatedBatch, StreamReader } from "../read/stream-reader.ts";
import type { RecordTimes } from "../records/record-batch-view.ts";

export interface TimePosition {
  /** The first record at or after the time, an offset in the gap just before it, or the end of the range if there is none. */
  readonly offset: number;
  /** That record's timestamp, or null if there is none. */
  readonly timestampMs: number | null;
}

type Reader = Pick<StreamReader, "locate" | "locateUnwrapped" | "firstCachedOffset">;

type OrderedTime = keyof RecordTimes;

/** Searches the offsets from the trim point to `end`, which must be durable. Throws what a read throws, except for `offset_gone`. */
export async function searchByTime(
  reader: Reader,
  entry: StreamEntry,
  end: number,
  timestampMs: number,
  time: OrderedTime = "timestampMs",
): Promise<TimePosition> {
  try {
    return await bisect(reader, entry, end, timestampMs, time);
  } catch (error) {
    const startOffset = isPicoError(error, "offset_gone") ? error.details.start : undefined;
    if (typeof startOffset !== "number") throw error;
    return searchByTime(reader, { ...entry, startOffset }, end, timestampMs, time);
  }
}

async function bisect(reader: Reader, entry: StreamEntry, end: number, timestampMs: number, time: OrderedTime): Promise<TimePosition> {
  // Records below `low` are too old. `found` is the lowest record known not to be.
  let low = entry.startOffset;
  let found: TimePosition = { offset: Math.max(low, end), timestampMs: null };
  // Most searches are for a recent time, or for one before the first record or after the last. These steps settle them.
  const shortcuts = [reader.firstCachedOffset(entry.streamId) ?? low, low, end - 1];
  while (low < found.offset) {
    const offset = shortcuts.shift() ?? low + Math.floor((found.offset - low) / 2);
    if (offset < low || offset >= found.offset) continue;
    let located = await reader.locate(entry, offset);
    if (time === "maxCreateTimeMs" && reachesInside(located, timestampMs)) located = await reader.locateUnwrapped(entry, offset);
    const from = Math.max(low, located.batch.baseOffset);
    const to = Math.min(found.offset, located.end);
    const match = firstAtOrAfter(located, from, to, timestampMs, time);
    if (match === null) low = to;
    else if (match.offset > from) return match;
    else found = match;
  }
  return found;
}

/** Whether the batch is wrapped, and the running maximum first reaches the time at one of its records. */
function reachesInside({ batch: { wrapped } }: LocatedBatch, timestampMs: number): boolean {
  return wrapped !== null && wrapped.earlierMaxCreateTimeMs < timestampMs && wrapped.maxCreateTimeMs >= timestampMs;
}

/** For a wrapped batch, whose records all match or all do not, a maximum of create times may be too low. */
function firstAtOrAfter({ batch }: LocatedBatch, from: number, to: number, timestampMs: number, time: OrderedTime): TimePosition | null {
  if (batch.wrapped !== null) {
    const foundMs = time === "timestampMs" ? batch.baseTimestampMs : batch.wrapped.earlierMaxCreateTimeMs;
    return foundMs >= timestampMs ? { offset: from, timestampMs: foundMs } : null;
  }
  // A gap has times too. Otherwise a batch without records could not tell on which side the result lies.
  const fromMs = batch.timesAt(from)[time];
  if (fromMs >= timestampMs) return { offset: from, timestampMs: fromMs };
  const cursor = batch.seek(from);
  for (let hasRecord = cursor !== null; cursor !== null && hasRecord && cursor.offset < to; hasRecord = cursor.next()) {
    if (cursor[time] >= timestampMs) return { offset: cursor.offset, timestampMs: cursor[time] };
  }
  return null;
}
