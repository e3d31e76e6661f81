/** What the docs say about the setting `keepFinishedMs`: which jobs a queue still shows in full after their ends. */
import { MOVE_HEADERS, SQS_ID_HEADER } from "../../../../../src/wire/jobs.ts";

/** A job may end a little earlier or later than the model has it. */
const MARGIN_MS = 60_000;

/** Returns "yes", "no" or "maybe". */
export function isKept(queue, job) {
  const isDeadLetter = job.hasEndedDead || "pico-dead-queue-id" in job.origin.headers;
  if (job.end !== "succeeded" && (job.end !== "cancelled" || isDeadLetter)) return "no";
  if (!hasId(job) && !job.hasOutput && queue.steps.storedRecordsOf(job).length === 0) return "no";
  const leftMs = job.endedAtMs + queue.settings.keepFinishedMs - queue.world.nowMs;
  if (leftMs < -MARGIN_MS) return "no";
  // The job is copied a moment after its end, and only the queue's own trims wait for that.
  const mayHaveLostRecord = (job.record.copiedFrom ?? job.record).isRemovedByUser === true;
  return leftMs < MARGIN_MS || mayHaveLostRecord ? "maybe" : "yes";
}

/** Returns the job that has ended under this job's reference. That is its last copy if a redrive has moved it. */
export function lastCopyOf(queue, job) {
  return queue.jobs.findLast((other) => queue.steps.firstOf(other) === job) ?? job;
}

export function hasId({ id, origin: { headers } }) {
  if (id?.startsWith("moved-")) return MOVE_HEADERS.firstMessageId in headers;
  return id !== null && !(SQS_ID_HEADER in headers);
}
