/** A page keeps its copy of a finished job. That must not bring back a body which has been erased since it was read. */
import { RequestError, sendForJson } from "../requests.js";
import { encodeName } from "../routes.js";
import { readRecords } from "../streams-api.js";
import { describeQueue, findJobOrAbsence } from "./api.js";

export const NOT_STORED_TEXT = "The job has been erased or has expired, or the page cannot rule that out, so nothing was sent.";

/** Reads the job again from where the page has got it. A job that has ended on its page may be neither kept nor recorded. */
export async function isStillStored(name, job) {
  const { ref, isKept, recordPlace } = job;
  if (recordPlace !== undefined) return hasRecord(recordPlace);
  if (isKept) return (await findJobOrAbsence(name, ref)).isKept === true;
  return !(await mayBeErased(name, job));
}

/** An erasure does not reveal its keys, so any that has begun since the job's send counts. None applies to a job without a key. */
async function mayBeErased(name, { key, key_b64: encodedKey, timestamp }) {
  if ((key ?? encodedKey ?? null) === null) return false;
  const queue = await describeQueue(name);
  if (queue === null) return true;
  const { appliedId, latest } = (await sendForJson(`/pico/_sys/erased${encodeName(queue.source)}`)).value;
  return latest === null ? appliedId > 0 : latest.startedAtMs >= timestamp;
}

async function hasRecord({ stream, segment, seq }) {
  try {
    const { records } = await readRecords({ name: stream, segment, from: seq, count: 1 });
    return records[0]?.seq === seq;
  } catch (error) {
    // The stream has been deleted, or trimmed beyond the record.
    if (error instanceof RequestError && [404, 410].includes(error.status)) return false;
    throw error;
  }
}
