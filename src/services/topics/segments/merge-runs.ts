/** Merges the runs of several segments by timestamp, so that older records come first and no segment starves. Pure. */
import type { NewRecord, StoredRecord } from "../../../engine/records/record.ts";
import type { SegmentRun } from "./messages.ts";

export interface PageLimits {
  readonly recordsMax: number;
  /** The first record is taken even if it is larger. */
  readonly bytesMax: number;
}

export interface MergeLimits extends PageLimits {
  /** Takes no record that is newer than one that is known to follow a run. Pages are then in order of time among each other too. */
  readonly isStrict: boolean;
}

export interface MergedRuns {
  /** Oldest first. `runIndex` is the record's run in the input. */
  readonly records: readonly { readonly runIndex: number; readonly record: StoredRecord }[];
  readonly sizeBytes: number;
  /** A record was left out because of the limits. */
  readonly isFull: boolean;
  /** The input runs, each cut to the records that were taken. */
  readonly runs: readonly SegmentRun[];
}

/** Takes the oldest records that fit. */
export function mergeRuns(runs: readonly SegmentRun[], { recordsMax, bytesMax, isStrict }: MergeLimits): MergedRuns {
  const horizonMs = (isStrict ? runs : []).reduce((lowest, run) => Math.min(lowest, run.horizonMs ?? lowest), Number.POSITIVE_INFINITY);
  const records: { runIndex: number; record: StoredRecord }[] = [];
  for (const [runIndex, run] of runs.entries()) {
    for (const record of run.records) if (record.timestampMs <= horizonMs) records.push({ runIndex, record });
  }
  // The sort is stable, so each run keeps its order.
  records.sort((left, right) => left.record.timestampMs - right.record.timestampMs);
  const counts = runs.map(() => 0);
  let count = 0;
  let sizeBytes = 0;
  for (const { runIndex, record } of records) {
    const size = sizeOf(record);
    if (count === recordsMax || (count > 0 && sizeBytes + size > bytesMax)) break;
    counts[runIndex] = (counts[runIndex] ?? 0) + 1;
    count += 1;
    sizeBytes += size;
  }
  const isFull = count < records.length;
  records.length = count;
  return { records, sizeBytes, isFull, runs: runs.map((run, at) => firstOf(run, counts[at] ?? 0)) };
}

/** Key, body and header bytes. Header names are counted in characters, which is close enough for a page limit. */
export function sizeOf({ key, headers, body }: NewRecord): number {
  let size = (key?.length ?? 0) + (body?.length ?? 0);
  for (const { name, value } of headers) size += name.length + (value?.length ?? 0);
  return size;
}

function firstOf(run: SegmentRun, count: number): SegmentRun {
  const next = run.records[count];
  if (next === undefined) return run;
  return { ...run, records: run.records.slice(0, count), next: next.offset, horizonMs: next.timestampMs, isUpToDate: false };
}
