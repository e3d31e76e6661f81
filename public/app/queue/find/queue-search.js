/** Looks for an id or a reference in one queue, and then among its finished jobs. A `gap` says why the job may have been missed. */
import { formatNumberOf } from "../../format.js";
import { errorMessage } from "../../requests.js";
import { describeQueue, findJobOrAbsence, lookUpId } from "../api.js";
import { parseRef } from "../refs.js";
import { FinishedScan } from "../search/finished-scan.js";
import { equals } from "../search/query.js";
import { RecordScan } from "../search/record-scan.js";

/** The steps through finished jobs grow, and this many reach back some 40,000 jobs. The queue's own tab searches further. */
const FINISHED_STEPS_MAX = 6;

/** Returns `{ match?, gap?, lacksStream? }`. The finished jobs come last, so that a job that ends meanwhile is not missed. */
export async function searchQueue(queue, id, signal) {
  const { ref, finishedJobs: stream = null } = await lookUpId(queue, id, signal);
  const match = ref === null ? null : await findMatch(queue, ref, signal);
  if (match !== null) {
    // A kept job may be missing from the stream, which may have been set later, or be denied to the token.
    // And only the job's page shows what has become of a dead letter.
    const isLetterGone = match.outcome === "dead" || match.outcome === "cancelled";
    const isInStream = stream !== null && !match.isInDoubt && !match.isKept && !isLetterGone;
    return { match: { ...match, isInTab: match.state !== "done" || isInStream } };
  }
  if (stream === null) return { lacksStream: true };
  const where = [equals("id", id), '.outcome != "duplicate"'];
  const result = await searchFinished(new FinishedScan({ stream, queue, filter: { where } }), signal);
  return result.match?.outcome === "dead" ? { match: await followDeath(queue, result.match, signal) } : result;
}

/** A discard adds no record to that of the death, so only the queue knows of it, and only the job's page shows it. */
async function followDeath(queue, death, signal) {
  if (parseRef(death.ref ?? "") === null) return death;
  const now = await findMatch(queue, death.ref, signal);
  if (now === null) return death;
  return now.state === "done" ? { ...now, outcome: now.outcome ?? death.outcome, isInTab: false } : { ...now, isInTab: true };
}

/** Returns `{ match?, gap? }`. The record of a finished job can outlast all that its queue knows of it. */
export async function searchReference(queue, ref, signal) {
  const match = await findMatch(queue, ref, signal);
  if (match !== null) return { match };
  const stream = (await describeQueue(queue, signal))?.finishedJobs;
  if (!stream) return {};
  const { sentAtMs } = parseRef(ref);
  return searchFinished(new RecordScan({ stream, queue, ref, sinceMs: sentAtMs, likelyEndMs: sentAtMs }), signal);
}

/** Returns null if the queue has no such job. */
async function findMatch(queue, ref, signal) {
  const { state, outcome, absence, isKept } = await findJobOrAbsence(queue, ref, signal);
  return absence === "not found" ? null : { ref, state, outcome, isKept, isInDoubt: absence === "in doubt" };
}

async function searchFinished(scan, signal) {
  try {
    for (let step = 0; step < FINISHED_STEPS_MAX && !scan.isDone; step++) {
      const [job] = await scan.next(signal);
      if (job !== undefined) return { match: { ref: job.ref, state: "done", outcome: job.outcome, isInTab: true } };
    }
  } catch (error) {
    return { gap: `its finished jobs could not be read. ${errorMessage(error)}` };
  }
  if (!scan.isDone) return { gap: `only the latest ${formatNumberOf(scan.scanned, "finished job")} were searched` };
  return scan.omissions.length === 0 ? {} : { gap: "some of its finished jobs could not be read" };
}
