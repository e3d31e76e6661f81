/**
 * Converts between entries, which are the jobs in a queue's memory, and the rows in which the queue stores them. One row describes `count`
 * entries at consecutive offsets that are equal in everything else. `entry.ts` explains the fields. Pure.
 */

import { type EntriesRow, type RangeRow, UNKNOWN_SEND_TIME } from "../format/record.ts";
import { Entry, type MutableEntry, type Position } from "./entry.ts";
import { toShared } from "./shared-traits.ts";

/** An entry that a load has read, with its stored state. The entry itself gets a state only when it is added to the `EntryTable`. */
export interface LoadedEntry {
  readonly entry: Entry;
  readonly kind: EntriesRow["kind"];
}

/** Consecutive entries that were sent and received together share a row. */
export function toEntryRows(entries: Iterable<Entry>): EntriesRow[] {
  const rows: EntriesRow[] = [];
  let previous: Entry | null = null;
  for (const entry of entries) {
    const row = rows.at(-1);
    if (row !== undefined && previous !== null && canShareRow(previous, entry)) row.count += 1;
    else rows.push(toRow(entry));
    previous = entry;
  }
  return rows;
}

function toRow(entry: Entry): EntriesRow {
  return {
    streamId: entry.streamId,
    offset: entry.offset,
    count: 1,
    kind: kindOf(entry),
    attempts: entry.attempts,
    leaseId: entry.leaseId,
    dueAtMs: entry.dueAtMs,
    batchNumber: entry.batchNumber,
    firstReceivedAtMs: entry.firstReceivedAtMs,
    sinceMs: entry.sinceMs,
    keyHash: entry.keyHash,
    slotKey: entry.slotKey,
    error: entry.error,
    isCrashSuspect: entry.isCrashSuspect,
    isSnoozed: entry.isSnoozed,
    sentAtMs: entry.sentAtMs,
    traits: entry.traits,
  };
}

/** Only three states are stored. A load works out again whether a waiting entry is ready, blocked or delayed. */
function kindOf({ state }: Entry): EntriesRow["kind"] {
  return state === "leased" || state === "dead" ? state : "waiting";
}

/**
 * Whether `entry` directly follows `previous`, and can be stored in the same row. Traits, which are a job's rarely used fields, are
 * compared by identity. That works because entries with common traits share one object (`shared-traits.ts`).
 */
function canShareRow(previous: Entry, entry: Entry): boolean {
  return (
    previous.streamId === entry.streamId &&
    previous.offset + 1 === entry.offset &&
    kindOf(previous) === kindOf(entry) &&
    previous.attempts === entry.attempts &&
    previous.leaseId === entry.leaseId &&
    previous.dueAtMs === entry.dueAtMs &&
    previous.batchNumber === entry.batchNumber &&
    previous.firstReceivedAtMs === entry.firstReceivedAtMs &&
    previous.sinceMs === entry.sinceMs &&
    previous.keyHash === entry.keyHash &&
    previous.slotKey === entry.slotKey &&
    previous.sentAtMs === entry.sentAtMs &&
    previous.traits === entry.traits &&
    (entry.state === "dead" ? previous.error === entry.error : previous.isCrashSuspect === entry.isCrashSuspect)
  );
}

/** Returns the row's entry at `offset`. It is not in a table yet. */
export function fromEntryRow(row: EntriesRow, offset: number): LoadedEntry {
  const entry: MutableEntry = new Entry(row.streamId, offset, row.sinceMs, row.keyHash, row.slotKey, row.dueAtMs);
  entry.attempts = row.attempts;
  entry.leaseId = row.leaseId;
  entry.batchNumber = row.batchNumber;
  entry.firstReceivedAtMs = row.firstReceivedAtMs;
  entry.error = row.error;
  entry.isCrashSuspect = row.isCrashSuspect;
  entry.isSnoozed = row.isSnoozed;
  entry.traits = row.traits === null ? null : toShared(row.traits);
  entry.sentAtMs = row.sentAtMs;
  // The row does not say whether its job has stored a result. The job may have, if it has an output and has been delivered, which a lease
  // id other than 0 shows. A row without the time of its send has no traits either, so its job may have an output.
  const mayHaveOutput = row.sentAtMs === UNKNOWN_SEND_TIME || row.traits?.hasOutput === true;
  if (row.leaseId !== 0 && mayHaveOutput) entry.result = "unknown";
  return { entry, kind: row.kind };
}

/** Sorts the positions, and joins consecutive ones. */
export function toRanges(positions: Position[]): RangeRow[] {
  const ranges: RangeRow[] = [];
  for (const { streamId, offset } of positions.sort((left, right) => left.streamId - right.streamId || left.offset - right.offset)) {
    const last = ranges.at(-1);
    if (last !== undefined && last.streamId === streamId && last.offset + last.count === offset) last.count += 1;
    else ranges.push({ streamId, offset, count: 1 });
  }
  return ranges;
}
