/**
 * Lists dead letters from the newest to the oldest, one stream of a topic after another. A stream can only be read forwards, so this
 * reads one range of offsets after another, from the tail back, and reverses each.
 */
import type { StoredRecord } from "../../../engine/records/record.ts";
import { MIB } from "../../../lib/units.ts";
import { sizeOf } from "../../topics/segments/merge-runs.ts";
import type { DeadLetter, DeadLetterPage } from "../definitions/queue-service.ts";
import { fromDeadLetter } from "../definitions/record-headers.ts";
import type { DeadLetterLedger } from "../state/dead-letter-ledger.ts";

/** The size at which a page of the list ends. The oldest-first list in `reader.ts` uses this limit and the next one too. */
export const PAGE_BYTES = 4 * MIB;
/** The most reads for one page. If they find only the dead letters of other queues, the page is empty but has a cursor. */
export const PAGE_READS_MAX = 64;
const RANGE_RECORDS_FIRST = 32;
const RANGE_RECORDS_MAX = 512;
/** A range is not widened beyond about this size, because a read that ends before its range does is wasted. */
const RANGE_BYTES = MIB / 2;
/**
 * A page cursor is `-STREAM-END`, and the next page has the offsets below `END`. The first hyphen tells it from a cursor of the list
 * that has the oldest first.
 */
const CURSOR = /^-(\d{1,15})-(\d{1,15})$/;

interface LetterSource {
  /** Knows which offsets have been redriven or dropped, which it calls taken. */
  readonly ledger: Pick<DeadLetterLedger, "firstOffset" | "hasTaken">;
  /** The tail of each stream, by stream id. */
  readonly tails: ReadonlyMap<number, number>;
  /** Returns the queue's dead letters in a range, and the offset at which the read ended, which may be before `to`. */
  readonly read: (
    streamId: number,
    from: number,
    to: number,
  ) => Promise<{ readonly listed: readonly StoredRecord[]; readonly next: number }>;
}

export function isNewestFirstCursor(cursor: string): boolean {
  return CURSOR.test(cursor);
}

export async function listNewestFirst(
  { ledger, tails, read }: LetterSource,
  cursor: string | null,
  limit: number,
): Promise<DeadLetterPage> {
  // Streams are listed from the highest id down. Without a cursor, the id is infinite, so that every stream is listed from its tail.
  const [, resumeStreamId = Number.POSITIVE_INFINITY, resumeEnd = 0] = CURSOR.exec(cursor ?? "")?.map(Number) ?? [];
  const streams = [...tails].filter(([streamId]) => streamId <= resumeStreamId).sort(([left], [right]) => right - left);
  const messages: DeadLetter[] = [];
  let sizeBytes = 0;
  let readCount = 0;
  let rangeLength = Math.min(limit, RANGE_RECORDS_FIRST);
  for (const [streamId, tail] of streams) {
    const start = ledger.firstOffset(streamId);
    let end = streamId === resumeStreamId ? Math.min(tail, resumeEnd) : tail;
    for (;;) {
      // Skip the dead letters at the end that have been redriven or dropped. Reading many of them would use up the reads, and leave the
      // page empty.
      while (end > start && ledger.hasTaken(streamId, end - 1)) end -= 1;
      if (end <= start) break;
      if (messages.length >= limit || sizeBytes >= PAGE_BYTES || ++readCount > PAGE_READS_MAX) {
        return { messages, next: `-${streamId}-${end}`, order: "newest" };
      }
      const from = Math.max(start, end - rangeLength);
      const { listed, next } = await read(streamId, from, end);
      if (next < end) {
        // The read stopped early because the records are large, so it lacks the newest ones. Try again with the shorter of the part that
        // was read and the part that was not. That at least halves the range, and a range of one record always fits.
        rangeLength = Math.min(next - from, end - next);
        continue;
      }
      const newest = listed.toReversed();
      // Cut off the dead letters that do not fit the page. The next page begins with the first of them.
      const [firstExcess] = newest.splice(limit - messages.length);
      const rangeBytes = newest.reduce((sum, record) => sum + sizeOf(record), 0);
      messages.push(...newest.map(fromDeadLetter));
      sizeBytes += rangeBytes;
      end = firstExcess === undefined ? from : firstExcess.offset + 1;
      if (2 * rangeBytes <= RANGE_BYTES) rangeLength = Math.min(2 * rangeLength, RANGE_RECORDS_MAX);
    }
  }
  return { messages, next: null, order: "newest" };
}
