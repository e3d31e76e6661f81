/** The view of one job. Each poll looks it up again until it is done. Its record among the finished jobs then adds the body and the result. */
import { RequestError, UnreachableError } from "../../requests.js";
import { findJob } from "../api.js";
import { findQueueOf, parseRef } from "../refs.js";
import { JobSearch } from "../search/job-search.js";
import { RecordScan, scanCopies } from "../search/record-scan.js";

/** The record follows a moment after the job's end. So for a recent end, this many polls look for it again. */
const REPEATS_MAX = 2;
const RECENT_MS = 60_000;

/** Returns a view, as `jobs.js` describes it. `redirect` gets the name of the job's queue, if that is another one. */
export function openJobView({ name, ref, stream, redirect, render, signal }) {
  let owner = null;
  let job = null;
  let error = null;
  let search = null;
  /** The record of a death whose letter is gone. While this is set, `search` looks for the ending of a copy. */
  let death;
  let isLoading = false;
  let repeats = 0;

  const resume = async () => {
    await search.run({ matches: 1 });
    const mayHaveEndedElsewhere = search.jobs[0]?.outcome === "dead" && job.outcome === undefined && job.movedTo === undefined;
    if (death !== undefined || !mayHaveEndedElsewhere || signal.aborted) return;
    [death] = search.jobs;
    search = new JobSearch(scanCopies(stream, name, death), render);
    await resume();
  };
  const findRecord = (sinceMs) => {
    death = undefined;
    search = new JobSearch(new RecordScan({ stream, queue: name, ref, sinceMs, likelyEndMs: earliestEndMs() }), render);
    void resume();
  };
  const load = async () => {
    isLoading = true;
    try {
      owner ??= await findQueueOf(ref, name, signal);
      if (owner !== name) return redirect(owner);
      job = await findJob(name, ref, signal);
      error = null;
      if (job.state === "done" && stream !== null) findRecord(parseRef(ref).sentAtMs);
    } catch (failure) {
      error = failure;
    }
    isLoading = false;
    render();
  };
  const earliestEndMs = () => job.endedAt ?? parseRef(ref).sentAtMs;
  const awaitsRecord = () => {
    if (search === null || search.isRunning || search.isStopped || repeats === REPEATS_MAX) return false;
    const [record] = search.jobs;
    // A job that was redriven has an earlier record, with another outcome.
    const isMissing = record === undefined || (job.outcome === "succeeded" && record.outcome !== job.outcome);
    return isMissing && Date.now() - earliestEndMs() < RECENT_MS;
  };
  const poll = () => {
    const mayRecover = error === null || error instanceof UnreachableError || error instanceof RequestError;
    if (isLoading || !mayRecover) return;
    if (job?.state !== "done") return void load();
    if (!awaitsRecord()) return;
    repeats += 1;
    findRecord(earliestEndMs());
  };
  let shown = { job: null, record: undefined, jobs: [] };
  const content = () => {
    const record = search?.jobs[0] ?? death;
    // A row reads its output whenever it gets a new object.
    if (shown.job !== job || shown.record !== record) shown = { job, record, jobs: [{ ...record, ...job, ref: record?.ref ?? ref }] };
    const isUnsure = search?.jobs.length === 0 && (!search.scan.isDone || search.scan.omissions.length > 0);
    return {
      jobs: shown.jobs,
      error: error ?? search?.error ?? null,
      isLoading: job === null,
      back: null,
      forward: null,
      ...(isUnsure && { search, resume }),
    };
  };
  signal.addEventListener("abort", () => search?.stop());
  return { start: load, poll, content };
}
