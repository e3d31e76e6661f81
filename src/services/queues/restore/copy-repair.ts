/**
 * Repairs the redrives that have copied dead letters to the private jobs (`dead-letters/single-redrives.ts`). The backup may have such a
 * job in the queue's state, and lack its copy. The dead letter is still there, because a backup copies trims first, so the job runs from it.
 */
import { liveEntry } from "../../../metadata/live-entry.ts";
import { isSameOrigin } from "../../../wire/jobs.ts";
import type { RestoreCheckDeps } from "../../coordination/restore-check.ts";
import { originOfEntry } from "../core/endings/ending-job.ts";
import { returnToLetter } from "../core/endings/endings.ts";
import { fromDeadLetter, originOf } from "../definitions/record-headers.ts";
import type { Entry, Position } from "../state/entries/entry.ts";
import type { QueueState } from "../state/state.ts";
import { type Rewinds, readSurvivingRecords } from "./move-repair.ts";

/** Call it before the jobs at the lost offsets end as lost. The caller must store the change. */
export async function repairLetterCopies(deps: RestoreCheckDeps, state: QueueState, rewinds: Rewinds, nowMs: number): Promise<void> {
  const lost = findLostCopies(deps, state, rewinds);
  for (const [streamId, ofStream] of Map.groupBy(lost, ({ letter }) => letter.streamId)) {
    const entryByOffset = new Map(ofStream.map(({ entry, letter }) => [letter.offset, entry]));
    for (const record of await readSurvivingRecords(deps, streamId, [...entryByOffset.keys()])) {
      const entry = entryByOffset.get(record.offset);
      const origin = entry === undefined ? null : originOfEntry(state, entry);
      if (entry === undefined || origin === null || !isSameOrigin(origin, originOf(fromDeadLetter(record)))) continue;
      returnToLetter(state, entry, { streamId, offset: record.offset }, nowMs);
    }
  }
}

function findLostCopies({ metadata }: RestoreCheckDeps, state: QueueState, rewinds: Rewinds): { entry: Entry; letter: Position }[] {
  return [...state.cursors.keys()].flatMap((streamId) => {
    const lostFrom = liveEntry(metadata.view, streamId) === null ? 0 : rewinds.get(streamId);
    if (lostFrom === undefined) return [];
    return [...state.entries.of(streamId)].flatMap((entry) => {
      const letter = entry.traits?.copiedFrom;
      return letter !== undefined && entry.offset >= lostFrom ? [{ entry, letter }] : [];
    });
  });
}
