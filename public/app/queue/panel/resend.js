/** Chooses the finished jobs that a bulk resend takes. */
import { formatCount, formatNumberOf } from "../../format.js";
import { parseRef } from "../refs.js";
import { canSendAgain, newJobId, sendAgain } from "../sending.js";
import { isStillStored } from "../still-stored.js";
import { sendOnce, wasResent } from "./resent-jobs.js";

/** Returns the matches that are still to be sent, in the order in which they were first sent. */
export function selectForResend(matches) {
  // A dead job may have been redriven, and would then run twice.
  const jobs = matches.filter((job) => canSendAgain(job) && job.outcome !== "dead").sort(bySending);
  // A purge also takes the duplicates that the queue has not read yet. A cancel frees its id for the next job.
  const originals = new Map();
  for (const job of jobs) {
    const id = deduplicationIdOf(job);
    if (!originals.has(id) || originals.get(id).outcome === "cancelled") originals.set(id, job);
  }
  return jobs.filter((job) => (job.id === undefined || originals.get(deduplicationIdOf(job)) === job) && !wasResent(job));
}

/** The id of a job from SQS is its `MessageId`, which its duplicates do not share. */
function deduplicationIdOf({ id, key, headers }) {
  const header = headers.find(({ name }) => name === "sqs:deduplication-id");
  return header === undefined ? id : `${key} ${header.value}`;
}

/** A search for an error also finds the jobs that have recovered from it. Returns null if none has succeeded. */
export function describeSuccesses(jobs) {
  const { length } = jobs.filter(({ outcome }) => outcome === "succeeded");
  if (length === 0) return null;
  const fact = `This includes ${formatNumberOf(length, "job")} that had succeeded, whose work will be done a second time.`;
  return `${fact} To repeat only failed jobs, use Redrive in the Dead tab. To undo a cancel, begin the search with outcome:cancelled.`;
}

/** Returns an empty text if none of the matches was resent. */
export function describeResent(matches) {
  const { length } = matches.filter((job) => job.outcome !== "dead" && wasResent(job));
  return length === 0 ? "" : `${formatCount(length)} already resent`;
}

/** Returns false if a newer job has this one's id, or if this one is no longer stored. */
export async function resend(name, job) {
  if (!(await isStillStored(name, job))) return false;
  const sent = await sendOnce(job, newJobId(), (id) => sendAgain(name, job, id));
  return sent?.isIdTaken !== true;
}

function bySending(left, right) {
  const offsetOf = ({ ref = "" }) => parseRef(ref)?.offset ?? 0;
  return left.timestamp - right.timestamp || offsetOf(left) - offsetOf(right);
}
