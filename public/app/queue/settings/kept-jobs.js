/** The panel for the setting `keepFinishedMs`, and the sentence that sums it up. */
import { formatDuration, formatInstant } from "../../format.js";
import { hoursField } from "./number-panel.js";

const KEPT_HOURS = { min: 0, max: 30 * 24 };
const HINT = "A shorter time also deletes the older jobs that are kept already, and 0 deletes them all. That cannot be undone.";

export const KEPT_JOBS = {
  title: "Kept jobs",
  buttonLabel: "Change how long",
  dialogTitle: "How long finished jobs are kept",
  describe: describeKeptJobs,
  fieldsOf: () => [hoursField("keepFinishedMs", "Time in hours", KEPT_HOURS, HINT)],
};

/** For a queue whose `keepFinishedMs` is above 0. */
export function describeKeeping({ keepFinishedMs }) {
  return `For up to ${formatDuration(keepFinishedMs)}, the queue keeps a job with an id, steps or an output that has succeeded, been cancelled or been taken.`;
}

function describeKeptJobs(queue) {
  const { keepFinishedMs, keptSinceMs, finishedJobs } = queue;
  const sentences = [
    keepFinishedMs > 0 ? `${describeKeeping(queue)} Its page shows its body and steps.` : "The queue itself keeps no finished jobs.",
    keptSinceMs !== undefined && `The kept jobs reach back to ${formatInstant(keptSinceMs)}.`,
    finishedJobs && `All finished jobs are recorded in ${finishedJobs}, which has its own retention.`,
  ];
  return sentences.filter(Boolean).join(" ");
}
