/** Finds the signal that keeps a job failing. `src/wire/invalid-signal.ts` explains the name under which a worker reports it. */
import { readJobSteps } from "./api.js";

const SUFFIX = / \(invalid, record (\d{1,9})\)$/;

/** Whether the job's last attempt has failed because of a signal. That signal may have been replaced since. */
export function hasFailedOnSignal({ failedStep = "" }) {
  return SUFFIX.test(failedStep);
}

/** Returns null unless the job's last attempt has failed because of a signal. */
export function invalidSignalNameOf(job) {
  return hasFailedOnSignal(job) ? job.failedStep.replace(SUFFIX, "") : null;
}

/** Returns the signal's record, or null if the job has no such signal, or another has replaced it. */
export async function findInvalidSignal(queue, { ref, failedStep = "" }) {
  const [, position] = SUFFIX.exec(failedStep) ?? [];
  if (position === undefined) return null;
  const [record] = (await readJobSteps(queue, ref, Number(position))).steps;
  return record?.type === "signal" && record.name !== failedStep ? record : null;
}
