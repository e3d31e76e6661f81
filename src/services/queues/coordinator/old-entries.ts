/**
 * Completes the entries that were stored before version 3 of the queue's record, as part of a load. They lack the time of their send and
 * their traits, which are read from the records of their jobs.
 */
import type { RestoreCheckDeps } from "../../coordination/restore-check.ts";
import { noteOrigin, type OriginContext } from "../core/context.ts";
import { readSurvivingRecords } from "../restore/move-repair.ts";
import { UNKNOWN_SEND_TIME } from "../state/format/record.ts";

/** Bounds the memory, because the records of a page are kept with their bodies. */
const PAGE_ENTRIES = 32;

/** An entry whose record cannot be read now is completed at its delivery. The next snapshot stores the others. */
export async function completeOldEntries(deps: RestoreCheckDeps, context: OriginContext): Promise<void> {
  const old = context.state.entries.all().filter(({ sentAtMs }) => sentAtMs === UNKNOWN_SEND_TIME);
  for (const [streamId, entries] of Map.groupBy(old, (entry) => entry.streamId)) {
    if (deps.metadata.view.streamById(streamId) === null) continue;
    const offsets = entries.map(({ offset }) => offset).sort((left, right) => left - right);
    for (let at = 0; at < offsets.length; at += PAGE_ENTRIES) {
      for (const record of await readSurvivingRecords(deps, streamId, offsets.slice(at, at + PAGE_ENTRIES))) {
        const entry = context.state.entries.find(streamId, record.offset);
        if (entry !== undefined) noteOrigin(context, entry, record);
      }
    }
  }
}
