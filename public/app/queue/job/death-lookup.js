/** Finds the record of one death among the finished jobs. It keeps that death's error and steps, whatever has become of the job since. */
import { isDenied } from "../../requests.js";
import { findJobOrAbsence } from "../api.js";
import { JobSearch } from "../search/job-search.js";
import { RecordScan } from "../search/record-scan.js";
import { stateLabelOf } from "./job-facts.js";

/** Returns `{ poll(), content() }`, as `makeJobLookup` does. It calls `onMissing` if the record is gone, or the token may not read it. */
export function makeDeathLookup({ name, ref, diedAtMs, stream, onMissing, render, signal }) {
  const search = new JobSearch(new RecordScan({ stream, queue: name, ref, sinceMs: diedAtMs, likelyEndMs: diedAtMs, diedAtMs }), render);
  let job = null;
  let hasStarted = false;
  /** What the queue says of the job now. */
  let current = null;
  let isLookingUp = false;

  const resume = async () => {
    await search.run({ matches: 1 });
    if (search.jobs.length === 0 && (search.scan.isDone || isDenied(search.error))) onMissing();
  };
  const lookUp = async () => {
    isLookingUp = true;
    const [{ value = null }] = await Promise.allSettled([findJobOrAbsence(name, ref, signal)]);
    isLookingUp = false;
    current = value;
    render();
  };
  const poll = () => {
    if (!isLookingUp && current?.state !== "done") void lookUp();
    if (hasStarted) return;
    hasStarted = true;
    void resume();
  };
  const content = () => {
    if (search.jobs.length === 0) return { job: null, error: search.error, search, resume };
    const currentLabel = knownLabelOf(current);
    // The page reads the job's steps whenever it gets a new object.
    if (job === null || job.currentLabel !== currentLabel) job = { ...search.jobs[0], isPastDeath: true, currentLabel };
    return { job, error: null };
  };
  signal.addEventListener("abort", () => search.stop());
  return { poll, content };
}

/** Returns null if the queue does not say what has become of the job. */
function knownLabelOf(job) {
  if (job === null || job.absence !== undefined) return null;
  const label = stateLabelOf(job);
  const isLetterGone = job.state === "done" && (label === "done" || label === "dead");
  return isLetterGone ? null : label;
}
