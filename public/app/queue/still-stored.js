/** A page keeps its copy of a finished job. That must not bring back a body which has been erased since it was read. */
import { RequestError } from "../requests.js";
import { readRecords } from "../streams-api.js";
import { findJobOrAbsence } from "./api.js";

export const NOT_STORED_TEXT = "The job has been erased or has expired since this page read it, so nothing was sent.";

/** Reads the job again from where the page has got it. A job that is neither kept nor recorded has no such place, and passes. */
export async function isStillStored(name, { ref, isKept, recordPlace }) {
  if (recordPlace !== undefined) return hasRecord(recordPlace);
  return isKept !== true || (await findJobOrAbsence(name, ref)).isKept === true;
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
