/** Writes a stream's first WAL entry before the command that creates the stream is proposed. */

import type { Engine } from "../../../engine/engine.ts";
import type { EntryCompletion } from "../../../engine/log-cache/pending-appends.ts";
import type { NewRecords } from "../../../engine/records/packed-records.ts";
import { TailFold } from "../../../engine/records/tail-fold.ts";
import type { TailState } from "../../../engine/records/tail-state.ts";
import type { WritePurpose } from "../../../io/disk/budget.ts";

export interface FirstEntry {
  readonly streamId: number;
  /** The tail state before the entry. */
  readonly tail: TailState;
  readonly records: NewRecords;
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
    const log = engine.openLog(streamId, entry.tail);
    const timestampMs = engine.nextTimestampMs(tail);
    try {
      engine.append(log, tail, { records, timestampMs, producer: null, streamSeq, closes: isClosed, purpose }, completion);
    } finally {
      // Frees the log now if the append was rejected. Otherwise it is freed with its entry, unless a session adopts it.
      engine.releaseLog(log);
    }
  });
}

/** A separate function, because a closure inside `writeFirstEntry` would keep the records in memory. */
function completionOf(resolve: () => void, reject: (error: Error) => void): EntryCompletion {
  return (error) => (error === null ? resolve() : reject(error));
}
