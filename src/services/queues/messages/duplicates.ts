/** Decides whether a record of the source is a duplicate, by its id or by its unique name. Pure. */
import type { StoredRecord } from "../../../engine/records/record.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import { endJobs } from "../endings/endings.ts";
import { createdAtOf, messageIdOf, uniqueNameOf, wantsOutput } from "../message-format.ts";
import { digestOf, type JobTimes } from "../state/message-ids.ts";
import type { QueueState } from "../state/state.ts";

export interface SourceStream {
  readonly streamId: number;
  readonly isCompacted: boolean;
}

interface DeduplicationKeys {
  readonly id: Uint8Array | null;
  readonly name: Uint8Array | null;
}

/** Returns the record's id and unique name, as far as they have an effect in this queue. */
export function deduplicationKeysOf(state: QueueState, isCompacted: boolean, record: StoredRecord): DeduplicationKeys {
  return {
    id: state.config.settings.deduplicationMs === 0 ? null : messageIdOf(record),
    // Compaction may remove the job that waits in favour of the one that was dropped, and then neither would run.
    name: state.canStoreVersion3 && !isCompacted ? uniqueNameOf(record) : null,
  };
}

/** Returns the times that decide whether the record's id is within a window. */
export function timesOf(state: QueueState, record: StoredRecord): JobTimes {
  return { timestampMs: record.timestampMs, createdAtMs: state.canStoreVersion4 ? createdAtOf(record) : null };
}

/**
 * A name goes by the append, whenever the job was created, so that a run always starts after the last commit to an outbox.
 * Only Kafka's records have an event time. One in a transaction counts as sent at the commit, whose time the record does not have.
 */
export function sentTimeForName(record: StoredRecord): number {
  return record.eventTimeMs === undefined ? record.timestampMs : Number.POSITIVE_INFINITY;
}

/** Returns true for a duplicate, and notes that end. Otherwise the job takes its id and its name. Call it once for each record. */
export function dropIfDuplicate(state: QueueState, { streamId, isCompacted }: SourceStream, record: StoredRecord, nowMs: number): boolean {
  const { ids, originals, uniques, canStoreVersion3 } = state;
  const { deduplicationMs } = state.config.settings;
  const { id, name } = deduplicationKeysOf(state, isCompacted, record);
  if (id === null && name === null) return false;

  const origin: JobOrigin = { segmentId: state.segmentIdOf(streamId) ?? 0, offset: record.offset, timestampMs: record.timestampMs };
  const hasOutput = wantsOutput(record);
  const drop = (duplicateOf: JobOrigin | null, takenId: Uint8Array | null): true => {
    // Only its own id is at stake: a second copy of a moved job must not free the id, or take the steps, of the job that it repeats.
    const own = { digest: takenId === null ? null : digestOf(takenId), firstOrigin: null };
    endJobs(state, [{ position: null, origin, attempts: 0, hasOutput, ids: own, duplicateOf }], "duplicate", nowMs);
    return true;
  };

  if (id !== null) {
    const isNew = ids.admit(id, timesOf(state, record), deduplicationMs, canStoreVersion3 ? origin : undefined);
    if (hasOutput && isNew) originals.noteOriginal(id, origin);
    if (hasOutput && !isNew) originals.noteDuplicate(id, origin);
    if (!isNew) return drop(ids.jobOf(id), null);
  }

  const holder = name === null ? null : uniques.admit(name, { ...origin, streamId, hasOutput }, sentTimeForName(record));
  if (holder === null) return false;
  const original = { segmentId: holder.segmentId, offset: holder.offset, timestampMs: holder.timestampMs };
  if (hasOutput && holder.hasOutput) originals.share(origin, original);
  // It gives its id back. If the job that waits is cancelled, this one must be able to be sent again.
  return drop(original, id);
}
