/** The dashboard's calls that concern work queues. Any node serves them for any queue. */
import { responseError, sendForJson, sendForText, waitingOutLimits } from "../requests.js";
import { encodeQuery } from "../routes.js";
import { WRITE_TIMEOUT_MS } from "../streams-api.js";
import { parseExactJson } from "./exact-json.js";

const QUEUES_PATH = "/pico/_sys/queues";
const JSON_HEADERS = { "content-type": "application/json" };
const KEY_CHARACTERS_MAX = 256;
export const LISTED_KEYS_MAX = 100;
const CHANGES_MAX = 10_000;
const WITHHELD_PER_REQUEST_MAX = 1000;

/** Returns one page of names as `{ items, next? }`. */
export async function listQueues({ prefix, search = "", stream, cursor, limit, signal }) {
  return (await sendForJson(QUEUES_PATH + encodeQuery({ prefix, search, stream, cursor, limit }), { signal })).value;
}

/** Returns the settings and the counts, or null if the queue does not exist. */
export async function describeQueue(name, signal) {
  const { value, status } = await sendForJson(queuePath(name), { signal, accepted: [404] });
  return status === 404 ? null : value;
}

/** Returns false if the queue exists already, with these settings. */
export async function createQueue(name, settings) {
  const request = { method: "PUT", headers: JSON_HEADERS, body: JSON.stringify(settings), timeoutMs: WRITE_TIMEOUT_MS };
  return (await sendForJson(queuePath(name), request)).status === 201;
}

/** Returns `{ deletesSource, deletesDeadLetters, deletesOutputs, scheduleCount }`. */
export async function previewDelete(name) {
  return (await sendForJson(`${queuePath(name)}/deletion`)).value;
}

export async function deleteQueue(name, { keepSource }) {
  await sendForText(queuePath(name) + encodeQuery({ keepSource }), { method: "DELETE", timeoutMs: WRITE_TIMEOUT_MS });
}

/**
 * Returns `{ messages, next?, order? }`, oldest first unless that `order` is "newest". Done jobs come latest first. A `filter` adds
 * `scanned` and `omissions`, as totals so far.
 */
export async function listJobs(name, { state, filter, order, brief, cursor, limit, signal }) {
  const path = `${queuePath(name)}/messages${encodeQuery({ state, ...filter, order, brief, cursor, limit })}`;
  if (filter === undefined) return (await sendForJson(path, { signal })).value;
  return (await sendForJson(path, { signal, timeoutMs: WRITE_TIMEOUT_MS })).value;
}

/** Returns `{ messages, next?, scanned, omissions }`: the kept jobs that match, latest first, in the form of a lookup. */
export async function listKeptJobs(name, { filter, cursor, limit, signal }) {
  const path = `${queuePath(name)}/finished${encodeQuery({ ...filter, order: "newest", cursor, limit })}`;
  const { value: page } = await sendForJson(path, { signal, timeoutMs: WRITE_TIMEOUT_MS });
  if (page.searched !== "kept") throw new Error("the queue's kept jobs were not searched, because its settings have changed; try again");
  const messages = page.messages.map((job) => {
    const hasOutput = job.headers?.some((header) => header.name === "pico-output") === true;
    return { headers: [], ...job, state: "done", isKept: true, isBodyOmitted: job.bodyOmitted === true, hasOutput };
  });
  return { ...page, messages };
}

/** Returns `{ ref, isDuplicate? }`. */
export function sendJob(name, job) {
  return sendJson("POST", `${queuePath(name)}/messages`, job);
}

export async function findJob(name, ref, signal) {
  return (await sendForJson(jobPath(name, ref), { signal })).value;
}

/** Returns `{ ref, finishedJobs? }`: the job that has this id, which may be a kept one, or null, and the stream of finished jobs. */
export async function lookUpId(name, id, signal) {
  return (await sendForJson(`${queuePath(name)}/ref${encodeQuery({ id, finishedJobs: true })}`, { signal })).value;
}

/**
 * Like `findJob`, but a job that the queue does not know is returned as done, with an `absence` of "in doubt" or "not found". One that has
 * ended, and that the queue keeps with its record, has `isKept`.
 */
export async function findJobOrAbsence(name, ref, signal) {
  const { value, text, status, headers } = await sendForJson(jobPath(name, ref), { signal, accepted: [404] });
  // Of a dead job whose letter has gone, the queue has no content, but its record among the finished jobs may.
  if (value?.outcome === "dead")
    return { ref: value.ref, state: "done", outcome: "dead", attempts: value.attempts, endedAt: value.endedAt };
  if (status !== 404) return value.state === "done" && value.seq !== undefined ? { ...value, isKept: true } : value;
  const subcode = headers.get("pico-subcode");
  if (subcode === "no_queue") throw responseError({ status, headers }, text);
  return { ref, state: "done", absence: subcode === "job_in_doubt" ? "in doubt" : "not found" };
}

/**
 * Returns `{ events, next }`, which are the latest without `from`. An event that has a `value` also has it as `valueJson`, in which numbers
 * keep all their digits.
 */
export async function readJobOutput(name, ref, { from, signal } = {}) {
  const { value, text } = await sendForJson(`${jobPath(name, ref)}/output${encodeQuery({ from })}`, { signal });
  const exact = parseExactJson(text);
  const events = value.events.map((event, at) => ({ ...event, valueJson: JSON.stringify(exact.events[at].value) }));
  return { events, next: value.next };
}

/** Returns `{ steps, next, more }`. A step's `valueJson`, and the `resultJson` of a child's end, keep all the digits of their numbers. */
export async function readJobSteps(name, ref, from, signal) {
  const { value: page, text } = await sendForJson(`${jobPath(name, ref)}/steps${encodeQuery({ from, marks: true })}`, { signal });
  const exact = parseExactJson(text);
  const steps = page.steps.map((step, at) => {
    const { value } = exact.steps[at];
    if (step.type === "call" || step.valueOmitted) return step;
    return step.type === "ended" ? { ...step, resultJson: JSON.stringify(value.end.value) } : { ...step, valueJson: JSON.stringify(value) };
  });
  return { ...page, steps };
}

/** Returns the parent's calls that lack this child's result. */
export async function listCallsOfChild(name, parentRef, child) {
  return (await sendForJson(`${jobPath(name, parentRef)}/calls${encodeQuery({ child })}`)).value.calls;
}

/** `valueJson` must be one JSON value, and is sent as it is written. Returns false if the signal is too late. */
export async function signalJob(name, ref, signalName, valueJson) {
  const body = `{"name":${JSON.stringify(signalName)},"value":${valueJson}}`;
  const request = { method: "POST", headers: JSON_HEADERS, body };
  return (await sendForJson(`${jobPath(name, ref)}/signals`, request)).value.accepted;
}

/** Returns false if the job is no longer in this wait. */
export async function timeOutWait(name, ref, signalName) {
  return (await sendJson("POST", `${jobPath(name, ref)}/timeouts`, { name: signalName })).timedOut;
}

/**
 * `action` is "cancel" or "retry". A cancel applies only if the job is still in its listed state, and a retry or the discarding of a
 * dead letter only if it has not run since.
 * Returns `{ changed, previousState }`.
 */
export async function changeJob(name, job, action) {
  const path = jobPath(name, job.ref);
  // A cancel takes no tag, and would remove a letter that has been redriven. A letter that is not stored yet has none.
  const needsLookup = action === "cancel" ? job.state === "dead" : job.retryTag === undefined;
  if (needsLookup) {
    const now = await findJob(name, job.ref);
    const hasMovedOn = now.state !== job.state || now.dueAt !== job.dueAt || now.deadAt !== job.deadAt;
    if (hasMovedOn) return { changed: false, previousState: now.state };
  }
  // The job could still move on after that lookup.
  if (action === "cancel") return sendJson("POST", `${path}/cancel?state=${job.state}`, {});
  return sendJson("POST", `${path}/retry${encodeQuery({ tag: job.retryTag })}`, {});
}

/** Redrives a dead job with its dead descendants, unless it has run since it was listed. Returns `{ redriven, skipped, previousState }`. */
export async function redriveJob(name, job) {
  const now = await findJob(name, job.ref);
  const unchanged = { redriven: 0, skipped: [], previousState: now.state };
  if (now.state !== "dead" || now.deadAt !== job.deadAt) return unchanged;
  const progress = { request: { ref: job.ref, tag: now.retryTag }, redriven: 0, skipped: [] };
  await redriveFamily(name, progress);
  return { ...unchanged, redriven: progress.redriven, skipped: progress.skipped };
}

/**
 * Redrives a family part by part. `progress` has the next `request`, which is null at the end, and the `redriven` and `skipped` so far. So
 * after a failure, a further call goes on. An empty first request stands for the descendants of all dead letters.
 */
export async function redriveFamily(name, progress, onPart = () => {}) {
  while (progress.request !== null) {
    const part = await waitingOutLimits(() => sendJson("POST", `${queuePath(name)}/family-redrive`, progress.request));
    // A browser repeats a request whose connection breaks, and the repeat finds the jobs changed.
    progress.redriven += part.redriven + part.unchanged;
    progress.skipped = [...progress.skipped, ...part.skipped];
    progress.request = part.next === undefined ? null : { cursor: part.next };
    onPart();
  }
}

/**
 * Returns the set of those letters' references that a bulk redrive must skip, because newer jobs have taken their ids, or their parents have
 * gone on without them.
 */
export async function findAbandoned(name, letters) {
  const abandoned = new Set();
  for (let at = 0; at < letters.length; at += WITHHELD_PER_REQUEST_MAX) {
    const refs = letters.slice(at, at + WITHHELD_PER_REQUEST_MAX).map(({ ref }) => ref);
    for (const ref of (await waitingOutLimits(() => sendJson("POST", `${queuePath(name)}/abandoned`, { refs }))).refs) abandoned.add(ref);
  }
  return abandoned;
}

/**
 * Returns `{ kept, repeated, finalFailures }`, lists of `{ name, kind }`, of which the last may be absent. `start` has `from` or
 * `keepSteps`, or no step is kept.
 */
export async function previewRerun(name, ref, start, signal) {
  return (await sendForJson(`${jobPath(name, ref)}/rerun${encodeQuery(start)}`, { signal })).value;
}

/** `request` may have `from`, and `body` or `body_b64`. Returns the new job's reference. It is safe to repeat. */
export async function rerunJob(name, ref, request) {
  return (await sendJson("POST", `${jobPath(name, ref)}/rerun`, request)).ref;
}

/** Retries up to 1,000 jobs, those of a key in order. Returns a `{ status }` for each, or none if a job has no tag yet. */
export async function retryJobs(name, jobs) {
  if (jobs.some(({ retryTag }) => retryTag === undefined)) return [];
  // Keys that begin alike only lose their concurrency.
  const requests = jobs.map((job) => ({ ref: job.ref, tag: job.retryTag, key: (job.key ?? job.key_b64)?.slice(0, KEY_CHARACTERS_MAX) }));
  return (await sendJson("POST", `${queuePath(name)}/retries`, { requests })).responses;
}

/** Like `retryJobs`, for cancels with the conditions of `changeJob`. */
export async function cancelJobs(name, jobs) {
  if (jobs.some(({ state, retryTag }) => state === "dead" && retryTag === undefined)) return [];
  const requests = jobs.map(({ ref, state, retryTag }) => ({ ref, state, ...(state === "dead" && { tag: retryTag }) }));
  return (await sendJson("POST", `${queuePath(name)}/cancels`, { requests })).responses;
}

/** Cancels the job in whichever state it is. Returns `{ changed, previousState }`. */
export async function cancelJob(name, ref) {
  return (await sendForJson(jobPath(name, ref), { method: "DELETE" })).value;
}

/** Runs `cancelAll` while the queue withholds these jobs from its workers, because each cancel may free a slot or a key for the next job. */
export async function whileWithheld(name, jobs, cancelAll) {
  const id = String(Math.random());
  try {
    await withhold(name, jobs, { id, state: jobs[0].state });
    await cancelAll();
  } finally {
    // If this fails, the queue soon releases the remaining jobs by itself.
    await Promise.allSettled([sendForText(`${queuePath(name)}/withheld${encodeQuery({ id })}`, { method: "DELETE" })]);
  }
}

/** Runs `redriveAll` while a dead-letter queue withholds these letters. It releases by itself any that are not redriven. */
export async function whileLettersWithheld(name, letters, redriveAll) {
  await withhold(name, letters, { id: String(Math.random()), redrive: true });
  await redriveAll();
}

/** If the queue's node is unavailable for this, the jobs are changed all the same. */
async function withhold(name, jobs, members) {
  const options = { method: "POST", headers: JSON_HEADERS, accepted: [503], timeoutMs: WRITE_TIMEOUT_MS };
  for (let at = 0; at < jobs.length; at += WITHHELD_PER_REQUEST_MAX) {
    const refs = jobs.slice(at, at + WITHHELD_PER_REQUEST_MAX).map(({ ref }) => ref);
    await waitingOutLimits(() => sendForText(`${queuePath(name)}/withheld`, { ...options, body: JSON.stringify({ ...members, refs }) }));
  }
}

/** Returns what a change needs to know of each job in a state. If there are too many, the error offers `alternative` besides a search. */
export async function listAllJobs(name, state, { signal, alternative }) {
  const jobs = [];
  for (let cursor = ""; cursor !== undefined; ) {
    const { messages, next } = await listJobs(name, { state, brief: true, cursor, limit: 1000, signal });
    for (const { ref, key, key_b64, dueAt, deadAt, retryTag, wait, call, parent } of messages) {
      jobs.push({ ref, key, key_b64, state, dueAt, deadAt, retryTag, wait, call, parent });
    }
    if (jobs.length > CHANGES_MAX) {
      throw new Error(`more than ${CHANGES_MAX} jobs are ${state}, so none was changed; search for some of them, or ${alternative}`);
    }
    cursor = next;
  }
  return jobs;
}

function jobPath(name, ref) {
  if (!/^[\w-]+$/.test(ref)) throw new Error("a reference has only letters, digits and hyphens");
  return `${queuePath(name)}/messages/${ref}`;
}

/** Returns `{ redriven, skipped }`: the letters that all requests with this `id` have redriven, and the children that stay dead. */
export async function redriveQueue(name, id) {
  return { skipped: 0, ...(await sendJson("POST", `${queuePath(name)}/redrive${encodeQuery({ id })}`, {})) };
}

/** Returns `{ purged, readers }`: the number of jobs or dead letters, and the groups and subscriptions for which the records stay. */
export function purgeQueue(name, dead) {
  return sendJson("POST", `${queuePath(name)}/purge?readers=true`, { dead });
}

async function sendJson(method, path, body) {
  return (await sendForJson(path, { method, headers: JSON_HEADERS, body: JSON.stringify(body), timeoutMs: WRITE_TIMEOUT_MS })).value;
}

export function updateQueue(name, settings) {
  return sendJson("PATCH", queuePath(name), settings);
}

/** Returns `{ backlogs, paused, pausedCount, isComplete }`. */
export async function listKeys(name, signal) {
  return (await sendForJson(`${queuePath(name)}/keys${encodeQuery({ limit: LISTED_KEYS_MAX })}`, { signal })).value;
}

export function pauseKey(name, key, forMs) {
  return sendJson("POST", `${queuePath(name)}/pause-key`, { key, forMs });
}

export function resumeKey(name, key) {
  return pauseKey(name, key, 0);
}

/** Returns `{ schedules, next? }`. */
export async function listSchedules(name, cursor, signal) {
  return (await sendForJson(`${queuePath(name)}/schedules${encodeQuery({ cursor })}`, { signal })).value;
}

export async function hasSchedule(queue, name) {
  // A page starts at the name that is its cursor.
  const { schedules } = await listSchedules(queue, name);
  return schedules[0]?.name === name;
}

export function putSchedule(queue, name, schedule) {
  return sendJson("PUT", schedulePath(queue, name), schedule);
}

/** Changes only the given members. Fails with 404 if the schedule is gone. */
export function changeSchedule(queue, name, changes) {
  return sendJson("PATCH", schedulePath(queue, name), changes);
}

/** Returns `{ ref }`. A repeat with the same id returns the same job. */
export function runSchedule(queue, name, id) {
  return sendJson("POST", `${schedulePath(queue, name)}/run${encodeQuery({ id })}`, {});
}

export function deleteSchedule(queue, name) {
  return sendForText(schedulePath(queue, name), { method: "DELETE", accepted: [404] });
}

function schedulePath(queue, name) {
  if (name === "." || name === "..") throw new Error(`a browser cannot request a schedule named ${name}`);
  return `${queuePath(queue)}/schedules/${encodeURIComponent(name)}`;
}

function queuePath(name) {
  // A browser would resolve these to another path, even if they were percent-encoded.
  if (name === "." || name === "..") throw new Error(`a browser cannot request a queue named ${name}`);
  return `${QUEUES_PATH}/${encodeURIComponent(name)}`;
}
