/** Explains a job whose state alone would mislead. Pure. */

import { explainKeyWait } from "../key-limits.js";
import { TAKEN_OVER_TEXT } from "./taken-over-id.js";

const IN_DOUBT =
  "The queue cannot tell whether this job has ended, or was lost in a restore or an accepted loss. " +
  "It may have succeeded, so check its effects before you repeat it.";
const NOT_FOUND = "The queue has no job with this reference. Its source may have been created again or restored.";
const ONLY_RECORD = "The queue no longer knows this job. This page shows its last record among the finished jobs.";
const MOVED = "A redrive has moved this job, and it goes on under another reference.";
const LOST = "Retention, a trim or a delete removed this job before it had finished.";
const LETTER_GONE = "This job died, and its dead letter is gone. If it was redriven, it may have succeeded since.";
const DISCARDED = "This job died, and its dead letter was discarded.";
const REPLACED = "This job died, and a rerun has replaced it.";
const TAKEN = "An earlier job of the same key has taken this one as a message, so it has not run by itself.";
const FORGOTTEN = "The queue no longer holds this job, and does not remember how it ended.";
const PAST_DEATH = "This page shows the record of a death.";
const PAUSED = "The queue is paused, so no worker gets this job.";
const DEAD_PARENT = "Some children in this queue wait for a dead parent, and this job may be one of them.";

/** Returns an empty text if there is nothing to explain. */
export function noticeOf(job, queue, nowMs) {
  return [queue.stalled && `The queue is stalled: ${queue.stalled}.`, explainState(job, queue, nowMs)].filter(Boolean).join(" ");
}

function explainReady({ key = null, key_b64: encodedKey, parent }, queue, nowMs) {
  if (queue.paused) return PAUSED;
  if (parent !== undefined && queue.childrenOfDeadParents > 0) return DEAD_PARENT;
  return key === null && encodedKey === undefined ? "" : explainKeyWait(key, queue, nowMs);
}

function describeSinceDeath({ currentLabel = null }) {
  return currentLabel === null ? "The job may have been redriven since." : `The job's state is now "${currentLabel}".`;
}

function explainState(job, queue, nowMs) {
  const { state, outcome, absence, lost, movedTo, replacedBy, duplicateOf, isPastDeath, deadAt } = job;
  if (isPastDeath) return `${PAST_DEATH} ${describeSinceDeath(job)}`;
  if (job.notTaken !== undefined) return `This job is blocked: ${job.notTaken}.`;
  if (job.isIdTakenOver === true) return TAKEN_OVER_TEXT;
  if (state !== "done") return state === "ready" ? explainReady(job, queue, nowMs) : "";
  if (replacedBy !== undefined) return REPLACED;
  if (outcome === "taken") return TAKEN;
  if (absence === "in doubt" && (outcome === undefined || outcome === "dead")) return IN_DOUBT;
  if (absence !== undefined) return outcome === undefined ? NOT_FOUND : ONLY_RECORD;
  if (movedTo !== undefined) return MOVED;
  if (lost || outcome === "lost") return LOST;
  if (outcome === "dead") return LETTER_GONE;
  if (outcome === "cancelled" && deadAt !== undefined) return DISCARDED;
  return outcome === undefined && duplicateOf === undefined ? FORGOTTEN : "";
}
