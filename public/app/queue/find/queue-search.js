/** Looks for an id in one queue, and then among its finished jobs. A `gap` says why the job may have been missed. */
import { formatNumberOf } from "../../format.js";
import { errorMessage } from "../../requests.js";
import { findJobOrAbsence, lookUpId } from "../api.js";
import { FinishedScan } from "../search/finished-scan.js";
import { equals } from "../search/query.js";

/** The steps through finished jobs grow, and this many reach back some 40,000 jobs. The queue's own tab searches further. */
const FINISHED_STEPS_MAX = 6;

/** Returns `{ match?: { ref }, gap?, lacksStream? }`. The finished jobs come last, so that a job that ends meanwhile is not missed. */
export async function searchQueue(queue, id, signal) {
  const { ref, finishedJobs: stream = null } = await lookUpId(queue, id, signal);
  if (ref !== null && (await findJobOrAbsence(queue, ref, signal)).absence !== "not found") return { match: { ref } };
  if (stream === null) return { lacksStream: true };
  const where = [equals("id", id), '.outcome != "duplicate"'];
  return searchFinished(new FinishedScan({ stream, queue, filter: { where } }), signal);
}

async function searchFinished(scan, signal) {
  try {
    for (let step = 0; step < FINISHED_STEPS_MAX && !scan.isDone; step++) {
      const [job] = await scan.next(signal);
      if (job !== undefined) return { match: { ref: job.ref } };
    }
  } catch (error) {
    return { gap: `its finished jobs could not be read. ${errorMessage(error)}` };
  }
  if (!scan.isDone) return { gap: `only the latest ${formatNumberOf(scan.scanned, "finished job")} were searched` };
  return scan.omissions.length === 0 ? {} : { gap: "some of its finished jobs could not be read" };
}
