/** Converts between entries and the rows that store them. Pure. */
import { Entry, LEASE_EXPIRED, type Position } from "./entries.ts";
import { STORED_DEAD, STORED_LEASED, STORED_WAITING, type StoredEntries, type StoredRange } from "./record-format.ts";

const KINDS = { [STORED_WAITING]: "waiting", [STORED_LEASED]: "leased", [STORED_DEAD]: "dead" } as const;

export interface LoadedEntry {
  readonly entry: Entry;
  readonly kind: (typeof KINDS)[keyof typeof KINDS];
}

/** Consecutive entries that were sent and received together share a row. `withOrigins` needs version 3. */
export function toEntryRows(entries: Iterable<Entry>, withOrigins: boolean): StoredEntries[] {
  const runs: { readonly first: Entry; count: number }[] = [];
  for (const entry of entries) {
    const run = runs.at(-1);
    if (run !== undefined && entry.offset === run.first.offset + run.count && isStoredAlike(run.first, entry)) run.count += 1;
    else runs.push({ first: entry, count: 1 });
  }
  return runs.map(({ first, count }) => toRow(first, count, withOrigins));
}

function toRow(entry: Entry, count: number, withOrigins: boolean): StoredEntries {
  const { streamId, offset, attempts, leaseId, firstReceivedAtMs, sinceMs, storedKey, sentAtMs, traits } = entry;
  const kind = storedKindOf(entry);
  const dueOrBatch = kind === STORED_DEAD ? entry.batchNumber : entry.dueAtMs;
  const error = storedErrorOf(entry);
  const row: StoredEntries = [streamId, offset, count, kind, attempts, leaseId, dueOrBatch, firstReceivedAtMs, sinceMs, storedKey, error];
  if (!withOrigins || sentAtMs === 0) return row;
  row.push(sentAtMs);
  if (traits !== null) row.push(traits);
  return row;
}

function storedKindOf({ state }: Entry): keyof typeof KINDS {
  if (state === "leased") return STORED_LEASED;
  return state === "dead" ? STORED_DEAD : STORED_WAITING;
}

function storedErrorOf({ state, error, isSuspect }: Entry): string | null {
  if (state === "dead") return error;
  return isSuspect ? LEASE_EXPIRED : null;
}

function isStoredAlike(left: Entry, right: Entry): boolean {
  return (
    left.streamId === right.streamId &&
    storedKindOf(left) === storedKindOf(right) &&
    left.attempts === right.attempts &&
    left.leaseId === right.leaseId &&
    left.dueAtMs === right.dueAtMs &&
    left.batchNumber === right.batchNumber &&
    left.firstReceivedAtMs === right.firstReceivedAtMs &&
    left.sinceMs === right.sinceMs &&
    left.storedKey === right.storedKey &&
    storedErrorOf(left) === storedErrorOf(right) &&
    left.sentAtMs === right.sentAtMs &&
    left.traits === right.traits
  );
}

/** Returns the row's entry at `offset`. It is not in a table yet. */
export function fromEntryRow(row: StoredEntries, offset: number): LoadedEntry {
  const [streamId, , , kind, attempts, leaseId, dueOrBatch, firstReceivedAtMs, sinceMs, storedKey, error, sentAtMs = 0, traits = null] =
    row;
  const entry = new Entry(streamId, offset, sinceMs, storedKey);
  Object.assign(entry, { attempts, leaseId, firstReceivedAtMs, sentAtMs, traits });
  if (kind === STORED_DEAD) {
    entry.batchNumber = dueOrBatch;
    entry.error = error;
  } else {
    entry.dueAtMs = dueOrBatch;
    entry.isSuspect = error !== null;
  }
  // An older release has stored neither the time nor the traits.
  const mayHaveOutput = sentAtMs === 0 || traits?.hasOutput === true;
  if (leaseId !== 0 && mayHaveOutput) entry.result = "unknown";
  return { entry, kind: KINDS[kind] };
}

/** Sorts the positions, and joins consecutive ones. */
export function toRanges(positions: Position[]): StoredRange[] {
  const ranges: { readonly streamId: number; readonly offset: number; count: number }[] = [];
  for (const { streamId, offset } of positions.sort((left, right) => left.streamId - right.streamId || left.offset - right.offset)) {
    const last = ranges.at(-1);
    if (last !== undefined && last.streamId === streamId && last.offset + last.count === offset) last.count += 1;
    else ranges.push({ streamId, offset, count: 1 });
  }
  return ranges.map(({ streamId, offset, count }) => [streamId, offset, count]);
}
