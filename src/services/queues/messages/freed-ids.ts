/** Frees the ids of jobs that are cancelled or purged, so that their senders can correct them and send them once more. */
import type { StoredRecord } from "../../../engine/records/record.ts";
import type { JobOrigin } from "../../../wire/jobs.ts";
import { firstOriginOf, messageIdOf } from "../message-format.ts";
import type { QueueContext } from "./context.ts";

export interface SentId {
  readonly id: Uint8Array;
  readonly timestampMs: number;
  /** Null unless the job was moved. `id` is then that of the copy, and the sender's id is stored with this position. */
  readonly firstOrigin: JobOrigin | null;
}

/** Each id is a copy, so that it does not keep its page in memory. */
export function idsOf({ queue }: QueueContext, records: readonly StoredRecord[]): SentId[] {
  return records.flatMap((record) => {
    const id = messageIdOf(record);
    return id === null ? [] : [{ id: Uint8Array.from(id), timestampMs: record.timestampMs, firstOrigin: firstOriginOf(queue, record) }];
  });
}

export function freeIds({ state }: QueueContext, ids: readonly SentId[]): void {
  for (const { id, timestampMs } of ids) state.ids.forgetOne(id, timestampMs);
  state.ids.forgetOrigins(ids.flatMap(({ firstOrigin }) => firstOrigin ?? []));
}
