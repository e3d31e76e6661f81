/**
 * Gives an ingested job its row in `unfinishedIds`, through which a lookup finds it. The job also holds its id, and so makes later jobs
 * with that id duplicates, unless it is one of these:
 * - an SQS message, whose id counts only from its send;
 * - another queue's dead letter, in a dead-letter queue;
 * - a dead job that is redriven, moved or rerun after another job has taken its id over.
 */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import type { SentJob } from "../../definitions/queue-service.ts";
import { createdAtOf, fromDeadLetter, hasCopyId, isSqsMessage, jobIdOf, originOf, wantsOutput } from "../../definitions/record-headers.ts";
import type { Position } from "../../state/entries/entry.ts";
import type { FreePeriod } from "../../state/format/record.ts";
import type { QueueState } from "../../state/state.ts";
import type { QueueContext } from "../context.ts";
import { jobOfRecord, lineageOf, sentIdDigestOf } from "../endings/ending-job.ts";
import { isCreatedThroughSqs } from "../endings/sqs-queue.ts";

export type IdContext = Pick<QueueContext, "state" | "queue">;

/**
 * `stored` is the record at the position, which for a redriven job is its dead letter. `sinceMs` is then the time of the redrive.
 * `ownDigest` is that of the record's own id, if the caller has it. Returns false if the job needs a row, and has got none.
 */
export function noteUnfinishedId(
  context: IdContext,
  position: Position,
  stored: StoredRecord,
  sinceMs: number,
  ownDigest: string | null = null,
): boolean {
  const { state } = context;
  const isRedriven = !state.isSource(position.streamId);
  const job: SentJob = isRedriven ? fromDeadLetter(stored) : { record: stored, segmentId: state.segmentIdOf(position.streamId) };
  const { record } = job;
  const isCopy = hasCopyId(record);
  const digest = (isCopy ? null : ownDigest) ?? sentIdDigestOf(record);
  if (digest === null) return true;
  if (!isRedriven && !isCopy) state.deadIds.noteNewJob(digest, record.timestampMs);

  let isHolder = canHoldId(state, record);
  let freePeriod: FreePeriod | undefined;
  if (isHolder && (isRedriven || isCopy)) {
    const atMs = isRedriven ? sinceMs : record.timestampMs;
    isHolder = getsIdBack(context, job, digest, atMs);
    if (isHolder) freePeriod = state.ids.lastFreePeriod(digest, atMs, state.config.settings.deduplicationMs);
  }
  const { segmentId, offset, timestampMs } = originOf(job);
  const hasOutput = wantsOutput(record);
  const row = { position, digest, segmentId, offset, timestampMs, createdAtMs: createdAtOf(record), isHolder, hasOutput, freePeriod };
  if (!state.unfinishedIds.add(row)) {
    state.ids.forgottenEarly += 1;
    if (state.config.idIndex === "complete") state.configure({ ...state.config, idIndex: "partial" });
    return false;
  }
  if (isHolder && hasOutput && state.config.settings.deduplicationMs > 0) state.originals.noteOriginal(digest, row);
  return true;
}

/** SQS's task for moving dead letters marks every copy as its message, even that of a job which was not sent through SQS. */
export function canHoldId(state: QueueState, record: StoredRecord): boolean {
  if (jobIdOf(record) === null) return false;
  return !isSqsMessage(record) || (hasCopyId(record) && !isCreatedThroughSqs(state.config.settings));
}

/** Whether the id is still free for a job that was redriven, moved or rerun at `atMs`. */
export function getsIdBack({ state, queue }: IdContext, job: SentJob, digest: string, atMs: number): boolean {
  const { ids } = jobOfRecord(queue, job, null, 0);
  return ids !== null && state.ids.isFreeFor(digest, lineageOf(state, originOf(job), ids), atMs, state.config.settings.deduplicationMs);
}
