/**
 * Gives an ingested job its row in `unfinishedIds`, through which a lookup finds it. The job also holds its id, and so makes later jobs
 * with that id duplicates, unless it is one of these:
 * - an SQS message, whose id counts only from its send;
 * - another queue's dead letter, in a dead-letter queue;
 * - a dead job that is redriven, moved or rerun while another job holds its id. It then dies again (`idConflictOf`).
 */
import type { StoredRecord } from "../../../../engine/records/record.ts";
import { formatRef, refPrefixOf } from "../../../../wire/jobs.ts";
import { quoteInput } from "../../../../wire/quote-input.ts";
import type { SentJob } from "../../definitions/queue-service.ts";
import { canHoldId, createdAtOf, fromDeadLetter, hasCopyId, originOf, sentIdOf, wantsOutput } from "../../definitions/record-headers.ts";
import type { Position } from "../../state/entries/entry.ts";
import type { UnfinishedId } from "../../state/format/record.ts";
import type { QueueContext } from "../context.ts";
import { reclaimId } from "../endings/ended-ids.ts";
import { jobOfRecord, lineageOf, sentIdDigestOf } from "../endings/ending-job.ts";
import { isCreatedThroughSqs } from "../endings/sqs-queue.ts";

export type IdContext = Pick<QueueContext, "state" | "queue" | "queueId">;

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

  let isHolder = canHoldId(record, isCreatedThroughSqs(state.config.settings));
  let freePeriod: UnfinishedId["freePeriod"];
  if (isHolder && (isRedriven || isCopy))
    ({ isHolder, freePeriod } = claimOf(context, job, digest, isRedriven ? sinceMs : record.timestampMs));
  if (isHolder || (!isRedriven && !isCopy)) state.deadIds.noteNewJob(digest, record.timestampMs);
  if (isHolder && isRedriven && sinceMs >= state.lookups.deathFreesIdsSinceMs())
    state.deadIds.noteRedrive(digest, record.timestampMs, sinceMs);
  const { segmentId, offset, timestampMs } = originOf(job);
  const hasOutput = wantsOutput(record);
  const row = { position, digest, segmentId, offset, timestampMs, createdAtMs: createdAtOf(record), isHolder, hasOutput, freePeriod };
  if (!state.unfinishedIds.add(row)) {
    state.ids.forgottenEarly += 1;
    if (state.config.idIndex === "complete") state.configure({ ...state.config, idIndex: "partial" });
    return false;
  }
  const { deduplicationMs } = state.config.settings;
  if (!isHolder || !hasOutput || deduplicationMs === 0) return true;
  // The window of a newer job's success may outlast a job that has come back, and its duplicates still need its output.
  const success = isRedriven || isCopy ? state.ids.otherSuccessOf(digest, row, sinceMs, deduplicationMs) : undefined;
  if (success === undefined) state.originals.noteOriginal(digest, row);
  return true;
}

/** Whether the id is still free for a job that was redriven, moved or rerun at `atMs`. */
export function getsIdBack(context: IdContext, job: SentJob, digest: string, atMs: number): boolean {
  return claimOf(context, job, digest, atMs).isHolder;
}

function claimOf({ state, queue }: IdContext, job: SentJob, digest: string, atMs: number): Pick<UnfinishedId, "isHolder" | "freePeriod"> {
  const { ids } = jobOfRecord(queue, job, null, 0);
  return ids === null ? { isHolder: false } : reclaimId(state, digest, lineageOf(state, originOf(job), ids), atMs);
}

/**
 * Returns why a dead job that has come back must not run, or null. The arguments are those of `noteUnfinishedId`.
 *
 * Requests skip or reject such a job beforehand (`dead-letters/id-conflicts.ts`). But a job with its id can arrive between that check and
 * the ingest, and a restore brings jobs back without a request.
 */
export function idConflictOf(context: IdContext, streamId: number, stored: StoredRecord, sinceMs: number): string | null {
  const { state, queue } = context;
  const isRedriven = !state.isSource(streamId);
  if (!isRedriven && !hasCopyId(stored)) return null;
  const atMs = isRedriven ? sinceMs : stored.timestampMs;
  const job: SentJob = isRedriven ? fromDeadLetter(stored) : { record: stored, segmentId: state.segmentIdOf(streamId) };
  const digest = canHoldId(job.record, isCreatedThroughSqs(state.config.settings)) ? sentIdDigestOf(job.record) : null;
  if (digest === null || atMs < state.lookups.deathFreesIdsSinceMs() || getsIdBack(context, job, digest, atMs)) return null;
  const holder = state.ids.holderOf(digest);
  return holder === undefined ? null : describeIdConflict(job.record, formatRef(refPrefixOf(queue), holder));
}

/** Says why a dead job cannot run again while the job `otherRef` has its id. */
export function describeIdConflict(dead: StoredRecord, otherRef: string): string {
  const problem = `the job cannot run again while the unfinished job ${otherRef} has its id ${quoteInput(sentIdOf(dead) ?? "")}`;
  return `${problem}; discard this dead letter, or cancel that job or wait for its end, and try again`;
}
