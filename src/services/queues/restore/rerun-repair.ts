/**
 * Repairs reruns (`recovery/reruns.ts`) after a restore. The backup may have a rerun's commit in the queue's state, and lack its
 * replacement, or the whole stream of private jobs.
 *
 * The dead letter is still there, because a backup copies trims first. So the replacement is made again from it, and takes over the steps
 * and the reference of the lost one. If the rerun had a new body, or the steps cannot be taken over, it becomes a dead letter that says so.
 *
 * The backup also lacks any stream that was created for large kept steps. Such a replacement becomes a dead letter too.
 */
import { isPicoError } from "../../../lib/errors.ts";
import { liveEntry } from "../../../metadata/live-entry.ts";
import { toRejection } from "../../../wire/error-table.ts";
import { isSameOrigin, type JobOrigin } from "../../../wire/jobs.ts";
import { breakSince, mayHaveLostRecords } from "../../coordination/history-break.ts";
import type { RestoreCheckDeps } from "../../coordination/restore-check.ts";
import { jobAtPosition, jobOfEntry } from "../core/endings/ending-job.ts";
import { endJobs } from "../core/endings/endings.ts";
import { isOutcomeUnknown } from "../dead-letters/move-copies.ts";
import { appendPrivateJob, openPrivateStream } from "../dead-letters/private-jobs.ts";
import { privateOrigin } from "../definitions/private-jobs.ts";
import { queueOfStream } from "../definitions/queue-service.ts";
import { fromDeadLetter, originOf } from "../definitions/record-headers.ts";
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

interface Appended {
  readonly replacement: JobOrigin;
  readonly storedAt: Position;
}

/** Returns the reruns whose replacements have yet to end, with the positions of those. */
export function unsettledReruns(state: QueueState): (Position & { readonly row: RerunRow })[] {
  return [...state.reruns.all()].flatMap((row) => {
    const position = state.firstPositionOf(row.replacement);
    if (position === null || state.hasLeftSource(row.replacement) || state.reruns.find(row.replacement) !== undefined) return [];
    // An older replacement was in an earlier source of the same name.
    const isOfEarlierSource =
      row.storedAt === undefined && row.replacement.timestampMs < (state.lookups.createdAtMsOf(position.streamId) ?? 0);
    return isOfEarlierSource ? [] : [{ ...position, row }];
  });
}

/**
 * Call it before the jobs at the lost offsets end as lost. The caller must store the change. Until then, a repeat is harmless. Returns the
 * position of the last replacement that it has appended, up to which the queue must read its private jobs, or null.
 */
export async function repairReruns(deps: RestoreCheckDeps, loaded: LoadedState, rewinds: Rewinds, nowMs: number): Promise<Position | null> {
  const { log, state } = loaded;
  const isLost = ({ streamId, offset }: Position): boolean => offset >= (rewinds.get(streamId) ?? Number.POSITIVE_INFINITY);
  const { view, registration } = deps.metadata;
  // Nothing deletes the stream of private jobs while its queue exists.
  const isReplacementLost = (position: Position): boolean =>
    isLost(position) || (!state.isSource(position.streamId) && liveEntry(view, position.streamId) === null);
  if (mayHaveLostRecords(breakSince(view, registration, log.lastWrittenAtMs))) {
    for (const { row, ...position } of unsettledReruns(state).filter((rerun) => lacksKeptSteps(deps, loaded, rerun.row))) {
      // The queue acts on this error when it ingests the replacement, which it may have done already.
      state.reruns.set({ ...row, error: STEPS_LOST });
      const entry = isReplacementLost(position) ? undefined : state.entries.find(position.streamId, position.offset);
      if (entry !== undefined) endJobs(state, [{ ...jobOfEntry(state, entry), error: STEPS_LOST }], "invalid", nowMs);
    }
  }
  // Another dead letter will get the offset of a lost one, and must not be withdrawn in its place.
  for (const { isInDeadLetterQueue, ...row } of state.reruns.all()) if (isInDeadLetterQueue && isLost(row.letter)) state.reruns.set(row);
  const counts = { appended: 0, lost: 0 };
  let last: Position | null = null;
  for (const { row, ...position } of unsettledReruns(state).filter(isReplacementLost)) {
    const appended = await appendAgain(deps, loaded, row, nowMs);
    counts[appended === null ? "lost" : "appended"] += 1;
    if (appended === null) continue;
    const { replacement, storedAt } = appended;
    last = storedAt;
    const error = takeOverSteps(deps, loaded, row.replacement, replacement) ? row.isEdited && BODY_LOST : STEPS_LOST;
    // The job goes on, so its lost record must not count as a lost job.
    endJobs(state, [{ ...jobAtPosition(state, position), keepsId: true }], "discarded", nowMs);
    const { isInDeadLetterQueue, ...inherited } = row;
    state.reruns.set({
      ...inherited,
      replaced: [row.replacement],
      replacement,
      storedAt,
      digest: "",
      ...(error !== undefined && { error }),
    });
  }
  if (counts.appended + counts.lost > 0) deps.log.warn("a queue has lost the jobs of reruns", { reader: log.name, ...counts });
  return last;
}

/** A replacement that already has an error has been dealt with by an earlier repair. */
function lacksKeptSteps({ metadata }: RestoreCheckDeps, { log, state }: LoadedState, { replacement, keptCount, error }: RerunRow): boolean {
  if (keptCount === 0 || error !== undefined) return false;
  return hasFewerRecords(metadata.view, state, stepStreamName(log.streamId, replacement), keptCount);
}

/** Returns null if the dead letter is lost too, or if the stream permanently rejects the record. A temporary failure throws. */
async function appendAgain(deps: RestoreCheckDeps, { log, state }: LoadedState, row: RerunRow, nowMs: number): Promise<Appended | null> {
  const [letter] = await readSurvivingRecords(deps, row.letter.streamId, [row.letter.offset]);
  const dead = letter === undefined ? null : fromDeadLetter(letter);
  if (dead === null || !state.reruns.predecessorsOf(row.replacement).some((job) => isSameOrigin(job, originOf(dead)))) return null;
  const sender = { queue: queueOfStream(log.name), queueId: log.streamId, source: state.config.settings.source };
  try {
    const { streamId, offset: tail } = await openPrivateStream(deps.cluster, log.streamId);
    const replacement = privateOrigin(Math.max(tail, state.reruns.nextSerial), nowMs);
    const offset = await appendPrivateJob(deps.cluster, sender, toReplacement(sender.source, dead, replacement, null), replacement);
    return { replacement, storedAt: { streamId, offset } };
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
