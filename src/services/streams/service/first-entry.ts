/** Writes a stream's first WAL entry before the command that creates the stream is proposed. */

import type { Engine } from "../../../engine/engine.ts";
import type { EntryCompletion } from "../../../engine/log-cache/pending-appends.ts";
import { type NewRecords, PackedRecords } from "../../../engine/records/packed-records.ts";
import type { NewRecord } from "../../../engine/records/record.ts";
import { TailFold } from "../../../engine/records/tail-fold.ts";
import type { TailState } from "../../../engine/records/tail-state.ts";
import type { AppendRun } from "../../../engine/wal/append-entries.ts";
import type { WritePurpose } from "../../../io/disk/budget.ts";
import { assert } from "../../../lib/assert.ts";

export interface FirstEntry {
  readonly streamId: number;
  /** The tail state before the entry. */
  readonly tail: TailState;
  readonly records: NewRecords;
  /** @default the present */
  readonly timestampsMs?: readonly number[] | undefined;
  readonly isClosed: boolean;
  /** @default null */
  readonly streamSeq?: string | null;
  /** @default "data" */
  readonly purpose?: WritePurpose;
}

/** Resolves when the entry is durable. The session that opens later finds it in the log cache. */
export function writeFirstEntry(engine: Engine, entry: FirstEntry): Promise<void> {
  const { streamId, records, isClosed, streamSeq = null, purpose = "data" } = entry;
  const tail = new TailFold(entry.tail);
  return new Promise((resolve, reject) => {
    const completion = completionOf(resolve, reject);
    const runs = entry.timestampsMs === undefined ? undefined : runsOf(entry, entry.timestampsMs);
    const timestampMs = Math.max(engine.nextTimestampMs(tail), runs?.at(-1)?.timestampMs ?? 0);
    const log = engine.openLog(streamId, entry.tail);
    try {
      engine.append(log, tail, { records, runs, timestampMs, producer: null, streamSeq, closes: isClosed, purpose }, completion);
    } finally {
      // Frees the log now if the append was rejected. Otherwise it is freed with its entry, unless a session adopts it.
      engine.releaseLog(log);
    }
  });
}

/** Groups the records by their timestamps. One that is earlier than its predecessor's is raised to that. */
function runsOf({ tail, records }: FirstEntry, timestampsMs: readonly number[]): AppendRun[] {
  assert(!(records instanceof PackedRecords), "records that have timestamps are not packed");
  const runs: (AppendRun & { readonly records: NewRecord[] })[] = [];
  for (const [index, record] of records.entries()) {
    const timestampMs = timestampsMs[index] ?? 0;
    const last = runs.at(-1);
    if (last !== undefined && timestampMs <= last.timestampMs) last.records.push(record);
    else runs.push({ offset: tail.nextOffset + index, timestampMs, records: [record] });
  }
  return runs;
}

/** A separate function, because a closure inside `writeFirstEntry` would keep the records in memory. */
function completionOf(resolve: () => void, reject: (error: Error) => void): EntryCompletion {
  return (error) => (error === null ? resolve() : reject(error));
}
