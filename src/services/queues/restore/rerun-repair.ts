/**
 * Repairs reruns (`recovery/reruns.ts`) after a restore. The backup may have a rerun's commit in the queue's state, and lack its
 * replacement in the source.
 *
 * The dead letter is still there, because a backup copies trims first. So the replacement is made again from it, and takes over the steps
 * and the reference of the lost one. If the rerun had a new body, or the steps cannot be taken over, it becomes a dead letter that says so.
 *
 * The backup also lacks any stream that was created for large kept steps. Such a replacement becomes a dead letter too.
 */
import { isPicoError } from "../../../lib/errors.ts";
import { toRejection } from "../../../wire/error-table.ts";
import { isSameOrigin, type JobOrigin } from "../../../wire/jobs.ts";
import { breakSince, mayHaveLostRecords } from "../../coordination/history-break.ts";
import type { RestoreCheckDeps } from "../../coordination/restore-check.ts";
import { jobAtPosition, jobOfEntry } from "../core/endings/ending-job.ts";
import { endJobs } from "../core/endings/endings.ts";
import { isOutcomeUnknown } from "../dead-letters/move-copies.ts";
import { queueOfStream } from "../definitions/queue-service.ts";
import { fromDeadLetter, originOf } from "../definitions/record-headers.ts";
import { newRerunMark } from "../definitions/rerun-mark.ts";
import { stepStreamName } from "../definitions/step-stream-names.ts";
import { toReplacement } from "../recovery/replacement-record.ts";
import { hasFewerRecords, hasJobStream, renameInlineStream } from "../results/storage/packs/loaded-streams.ts";
import type { Position } from "../state/entries/entry.ts";
import type { RerunRow } from "../state/format/record.ts";
import type { QueueState } from "../state/state.ts";
import type { LoadedState } from "./lost-dead-letters.ts";
import { type Rewinds, readSurvivingRecords } from "./move-repair.ts";

const BODY_LOST = "a restore has lost the new body of this job's rerun; rerun it again with that body";
const STEPS_LOST = "a restore has separated this job's rerun from its steps, so a redrive would run them all again";

/** Returns the reruns whose replacements have yet to end, with the positions of those in the source. */
export function unsettledReruns(state: QueueState): (Position & { readonly row: RerunRow })[] {
  return [...state.reruns.all()].flatMap((row) => {
    const { segmentId, offset, timestampMs } = row.replacement;
    const streamId = state.sourceIdOf(segmentId);
    if (streamId === undefined || state.hasLeftSource(row.replacement) || state.reruns.find(row.replacement) !== undefined) return [];
    // An older replacement was in an earlier source of the same name.
    return timestampMs < (state.lookups.createdAtMsOf(streamId) ?? 0) ? [] : [{ streamId, offset, row }];
  });
}

/** Call it before the jobs at the lost offsets end as lost. The caller must store the change. Until then, a repeat is harmless. */
export async function repairReruns(deps: RestoreCheckDeps, loaded: LoadedState, rewinds: Rewinds, nowMs: number): Promise<void> {
  const { log, state } = loaded;
  const isLost = ({ streamId, offset }: Position): boolean => offset >= (rewinds.get(streamId) ?? Number.POSITIVE_INFINITY);
  const { view, registration } = deps.metadata;
  if (mayHaveLostRecords(breakSince(view, registration, log.lastWrittenAtMs))) {
    for (const { row, ...position } of unsettledReruns(state).filter((rerun) => lacksKeptSteps(deps, loaded, rerun.row))) {
      // The queue acts on this error when it ingests the replacement, which it may have done already.
      state.reruns.set({ ...row, error: STEPS_LOST });
      const entry = isLost(position) ? undefined : state.entries.find(position.streamId, position.offset);
      if (entry !== undefined) endJobs(state, [{ ...jobOfEntry(state, entry), error: STEPS_LOST }], "invalid", nowMs);
    }
  }
  if (rewinds.size === 0) return;
  // Another dead letter will get the offset of a lost one, and must not be withdrawn in its place.
  for (const { isInDeadLetterQueue, ...row } of state.reruns.all()) if (isInDeadLetterQueue && isLost(row.letter)) state.reruns.set(row);
  const counts = { appended: 0, lost: 0 };
  for (const { row, ...position } of unsettledReruns(state).filter(isLost)) {
    const replacement = await appendAgain(deps, loaded, row, nowMs);
    counts[replacement === null ? "lost" : "appended"] += 1;
    if (replacement === null) continue;
    const error = takeOverSteps(deps, loaded, row.replacement, replacement) ? row.isEdited && BODY_LOST : STEPS_LOST;
    // The job goes on, so its lost record must not count as a lost job.
    endJobs(state, [{ ...jobAtPosition(state, position), keepsId: true }], "discarded", nowMs);
    const { isInDeadLetterQueue, ...inherited } = row;
    state.reruns.set({ ...inherited, replaced: [row.replacement], replacement, digest: "", ...(error !== undefined && { error }) });
  }
  if (counts.appended + counts.lost > 0) deps.log.warn("a queue's source has lost the jobs of reruns", { reader: log.name, ...counts });
}

/** A replacement that already has an error has been dealt with by an earlier repair. */
function lacksKeptSteps({ metadata }: RestoreCheckDeps, { log, state }: LoadedState, { replacement, keptCount, error }: RerunRow): boolean {
  if (keptCount === 0 || error !== undefined) return false;
  return hasFewerRecords(metadata.view, state, stepStreamName(log.streamId, replacement), keptCount);
}

/** Returns null if the dead letter is lost too, or if the source rejects the record for good. A temporary failure throws. */
async function appendAgain(deps: RestoreCheckDeps, { log, state }: LoadedState, row: RerunRow, nowMs: number): Promise<JobOrigin | null> {
  const [letter] = await readSurvivingRecords(deps, row.letter.streamId, [row.letter.offset]);
  const dead = letter === undefined ? null : fromDeadLetter(letter);
  if (dead === null || !state.reruns.predecessorsOf(row.replacement).some((job) => isSameOrigin(job, originOf(dead)))) return null;
  const { source, deadLetters } = state.config.settings;
  const mark = newRerunMark({ source, queue: queueOfStream(log.name), queueId: log.streamId, atMs: nowMs }, row.letter.offset);
  try {
    const sent = await deps.cluster.appendCopies(source, deadLetters, [toReplacement(dead.record, mark, null)], null);
    return { segmentId: sent.segmentId ?? 0, offset: sent.offset, timestampMs: sent.timestampMs };
  } catch (error) {
    if (!isPicoError(error) || isOutcomeUnknown(error) || [429, 503].includes(toRejection(error).status)) throw error;
    return null;
  }
}

/**
 * Renames the steps, and returns false if that is not possible. Steps that began during the backup are in the queue's state, because the
 * backup lacks any stream that was created for them (`job-stream-repair.ts`).
 */
function takeOverSteps({ metadata }: RestoreCheckDeps, { log, state }: LoadedState, from: JobOrigin, to: JobOrigin): boolean {
  const name = stepStreamName(log.streamId, from);
  return renameInlineStream(state, name, stepStreamName(log.streamId, to)) || !hasJobStream(metadata.view, state, name);
}
