/** Follows one job. Each poll looks it up again until it is done. Its record among the finished jobs then adds what the queue has not kept. */
import { isDenied, RequestError, UnreachableError } from "../../requests.js";
import { findJobOrAbsence } from "../api.js";
import { parseRef } from "../refs.js";
import { JobSearch } from "../search/job-search.js";
import { RecordScan, scanCopies } from "../search/record-scan.js";
import { headerOf } from "./job-facts.js";
import { locateJob } from "./job-location.js";
import { deathOf } from "./run-end.js";

/** The record follows a moment after the job's end. So for a recent end, this many polls look for it again. */
const REPEATS_MAX = 2;
const RECENT_MS = 60_000;

/**
 * Returns `{ poll(), content() }`, and calls `render` when the content changes. That is `{ job, error, isStreamDenied }`, with a `search`
 * and its `resume` while the job's record may still be found. `redirect` gets the job's queue and reference, if that queue is another one,
 * or `ref` is an id.
 */
export function makeJobLookup({ name, ref, stream, redirect, render, signal }) {
  let place = null;
  let job = null;
  /** What the job was sent with. The queue may forget that at the job's end, but the page goes on showing it. */
  let sent = {};
  /** Stands in for the record of a death that this page has seen. */
  let seenDeath;
  let error = null;
  let search = null;
  /** The record of a death whose letter is gone. While this is set, `search` looks for the ending of a copy. */
  let death;
  let isLoading = false;
  let repeats = 0;

  const resume = async () => {
    await search.run({ matches: 1 });
    const mayHaveEndedElsewhere = search.jobs[0]?.outcome === "dead" && (job.outcome ?? "dead") === "dead" && job.movedTo === undefined;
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
      place ??= await locateJob(name, ref, signal);
      if (place.name !== name || place.ref !== ref) return redirect(place.name, place.ref);
      job = await findJobOrAbsence(name, ref, signal);
      error = null;
      if (job.state === "dead") seenDeath = { outcome: "dead", endedAt: job.deadAt };
      if (job.state !== "done") sent = sentMembersOf(job);
      else if (stream !== null) findRecord(parseRef(ref).sentAtMs);
    } catch (failure) {
      error = failure;
    }
    isLoading = false;
    render();
  };
  const earliestEndMs = () => job.endedAt ?? parseRef(ref).sentAtMs;
  const awaitsRecord = () => {
    if (search === null || search.isRunning || search.isStopped || isDenied(search.error) || repeats === REPEATS_MAX) return false;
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
  let shown = { job: null, record: undefined, merged: null };
  const content = () => {
    const record = search?.jobs[0] ?? death;
    // The page reads the job's steps and output whenever it gets a new object.
    if (shown.job !== job || shown.record !== record) {
      const died = job?.state === "done" && deathOf(record ?? seenDeath, job);
      const kept = job?.isKept && keptMembersOf(job);
      shown = { job, record, merged: { ...(record ?? sent), ...job, ...kept, ...died, ref: record?.ref ?? ref } };
    }
    const isStreamDenied = isDenied(search?.error);
    const isUnsure =
      !isStreamDenied && !job?.isKept && search?.jobs.length === 0 && (!search.scan.isDone || search.scan.omissions.length > 0);
    return {
      job: shown.merged,
      error: error ?? (isStreamDenied ? null : search?.error) ?? null,
      isStreamDenied,
      ...(isUnsure && { search, resume }),
    };
  };
  signal.addEventListener("abort", () => search?.stop());
  return { poll, content };
}

function keptMembersOf(job) {
  return { ...sentMembersOf(job), isBodyOmitted: job.bodyOmitted === true };
}

function sentMembersOf(job) {
  const { segment, seq, timestamp, key, key_b64, body, body_b64, payload, headers = [], priority, parent } = job;
  const hasOutput = headerOf(job, "pico-output") !== undefined;
  return { segment, seq, timestamp, key, key_b64, body, body_b64, payload, headers, priority, parent, hasOutput };
}
