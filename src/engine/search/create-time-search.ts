/**
 * Finds records by create time, which need not be in order. Its running maximum never decreases, and first reaches a time at the
 * first record with that time, so a binary search finds the record.
 *
 * Known limit: the maximum also covers records that were trimmed, aborted or compacted away. If one of those has reached the time, the search
 * reads on from there until it finds a match.
 */

import { WORK_SLICE_BYTES } from "../../lib/async/time-slicer.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { StreamReader } from "../read/stream-reader.ts";
import { searchByTime } from "./time-search.ts";

export interface CreateTimePosition {
  readonly offset: number;
  readonly createTimeMs: number;
}

export interface CreateTimeQuery {
  /** Finds the first record at or after this time, or the first with the highest time. */
  readonly time: number | "highest";
  /** Awaited between the pages of a scan. A rejection ends the search. */
  readonly pause: () => Promise<void>;
  /** See `PageBounds`. */
  readonly isUncommitted?: boolean | undefined;
}

type Reader = Pick<StreamReader, "locate" | "locateUnwrapped" | "firstCachedOffset" | "read">;

/** Searches from the trim point to `end`, which must be durable. Throws what a read throws, except for `offset_gone`. */
export async function searchByCreateTime(
  reader: Reader,
  entry: StreamEntry,
  end: number,
  query: CreateTimeQuery,
): Promise<CreateTimePosition | null> {
  if (entry.startOffset >= end) return null;
  try {
    const { time } = query;
    const timeMs = time === "highest" ? (await reader.locateUnwrapped(entry, end - 1)).batch.timesAt(end - 1).maxCreateTimeMs : time;
    const { offset: from } = await searchByTime(reader, entry, end, timeMs, "maxCreateTimeMs");
    const found = await scan(reader, entry, { ...query, from, end, timeMs });
    if (found !== null && found.createTimeMs >= timeMs) return found;
    if (time !== "highest") return null;
    // The record with the highest time was removed, so the runner-up may lie before it.
    const earlier = await scan(reader, entry, { ...query, from: entry.startOffset, end: from, timeMs });
    return earlier !== null && (found === null || earlier.createTimeMs >= found.createTimeMs) ? earlier : found;
  } catch (error) {
    const startOffset = isPicoError(error, "offset_gone") ? error.details.start : undefined;
    if (typeof startOffset !== "number") throw error;
    return searchByCreateTime(reader, { ...entry, startOffset }, end, query);
  }
}

interface Scan extends Omit<CreateTimeQuery, "time"> {
  readonly from: number;
  readonly end: number;
  readonly timeMs: number;
}

/** Returns the first record at or after the time, or else the first with the highest time. Returns null if the range has no record. */
async function scan(
  reader: Reader,
  entry: StreamEntry,
  { from, end, timeMs, pause, isUncommitted }: Scan,
): Promise<CreateTimePosition | null> {
  let highest: CreateTimePosition | null = null;
  // The first record nearly always matches, so the first page has no other.
  for (let next = from, bytesMax = 1; next < end; bytesMax = WORK_SLICE_BYTES) {
    const page = await reader.read(entry, { from: next, end, recordsMax: 0, bytesMax, isUncommitted });
    for (const slice of page.slices) {
      const cursor = slice.batch.cursorAt(slice.from);
      do {
        const { offset, createTimeMs } = cursor;
        if (createTimeMs >= timeMs) return { offset, createTimeMs };
        if (highest === null || createTimeMs > highest.createTimeMs) highest = { offset, createTimeMs };
      } while (cursor.offset + 1 < slice.to && cursor.next());
    }
    next = page.next;
    await pause();
  }
  return highest;
}
