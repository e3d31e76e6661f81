/** The texts that describe a job, in its row and on its page. */
import { formatBytes, formatDuration, formatMoment, formatNumberOf, NO_VALUE } from "../../format.js";
import { sizeOf } from "../../record-body.js";
import { summarizeError } from "../errors/summary.js";
import { hasFailedOnSignal } from "../invalid-signal.js";
import { showOutcome } from "../outcomes.js";
import { parseRef } from "../refs.js";
import { describeChildren } from "../timeline/job-call.js";
import { describeWait, showDelayReason } from "./job-wait.js";
import { isRunEndUnknown, runEndOf } from "./run-end.js";

const COPY_HEADERS = ["pico-first-ref", "pico-first-message-id", "pico-rerun", "sqs:id"];
/** Release 0.11.0 has made ids without "pico-". */
const DASHBOARD_ID = /^(?:pico-)?dashboard-/;
/** The id of a schedule's job ends with the schedule's name. */
const SCHEDULE_ID = /^(?:tick-\d+-\d{13}-|run-\d+-[\w-]+:)(.+)$/s;
const PREVIEW_CHARACTERS = 200;
const NAME_CHARACTERS = 120;

export function headerOf({ headers = [] }, name) {
  return headers.find((header) => header.name === name)?.value ?? undefined;
}

/** Returns the id that the sender gave. A job that has been moved or rerun has a generated one, and keeps the sender's in another header. */
export function idOf(job) {
  const id = job.id ?? headerOf(job, "pico-message-id");
  return isCopyId(id ?? "", job) ? headerOf(job, "pico-first-message-id") : id;
}

/** The rule of `isCopyId` in `src/wire/jobs.ts`. A sender may choose an id of the same form. */
function isCopyId(id, { headers = [] }) {
  if (!/^moved-\d+-\d+-\d+$/.test(id)) return false;
  return headers.some(({ name }) => COPY_HEADERS.includes(name)) || /^moved-0-\d+-\d{13}$/.test(id);
}

export function keyOf({ key, key_b64: encoded }) {
  return key ?? (encoded === undefined ? undefined : `base64 ${encoded}`);
}

/** The queue's own list of finished jobs has no such time, but each reference includes it. */
export function sentAtOf({ timestamp, ref = "" }) {
  return timestamp ?? parseRef(ref)?.sentAtMs;
}

export function showState(tag, job) {
  if (job.state === "delayed") showDelayReason(tag, job);
  else showOutcome(tag, stateLabelOf(job));
}

export function stateLabelOf({ state, outcome, lost, movedTo, replacedBy, duplicateOf, absence, hasMovedOn }) {
  if (hasMovedOn) return "moved on";
  if (state !== "done") return state;
  if (movedTo !== undefined) return "redriven";
  if (replacedBy !== undefined) return "replaced";
  if (lost) return "lost";
  // A dead job may have been redriven, so its record does not settle a doubt.
  if (absence === "in doubt" && (outcome === undefined || outcome === "dead")) return absence;
  return outcome ?? absence ?? (duplicateOf === undefined ? "done" : "duplicate");
}

/** Returns the job's best name, and then its others: its id or its schedule, its key and its position. */
export function namesOf(job) {
  const id = scheduleOf(job) ?? ownIdOf(job);
  const key = keyOf(job);
  const names = [id && shortened(id), key && (id ? `key ${shortened(key)}` : shortened(key)), positionOf(job)];
  return names.filter(Boolean);
}

/** A key would not do, because many jobs may share it. */
export function nameOf(job) {
  const schedule = scheduleOf(job);
  return schedule === undefined ? shortened(ownIdOf(job) || positionOf(job)) : `${shortened(schedule)} ${positionOf(job)}`;
}

export function titleOf(job) {
  return `Job ${nameOf(job)}`;
}

/** Leaves out an id that the dashboard or a call has made up. */
export function ownIdOf(job) {
  const id = idOf(job);
  const isGenerated = DASHBOARD_ID.test(id ?? "") || (job.parent !== undefined && id?.startsWith(job.parent));
  return isGenerated ? undefined : id;
}

/** A sender may choose an id of the same form. Only the headers tell, and a finished job has lost those. */
function scheduleOf(job) {
  if (headerOf(job, "pico-message-id") !== undefined && headerOf(job, "pico-schedule") === undefined) return undefined;
  return SCHEDULE_ID.exec(idOf(job) ?? "")?.[1];
}

/** A finished job has only its reference, in which the first partition of a topic looks like a stream. */
function positionOf(job) {
  const origin = parseRef(job.ref ?? "");
  const { seq = origin?.offset, segment = origin?.segment || undefined, count = 1 } = job;
  if (seq === undefined) return formatNumberOf(count, "job");
  return segment === undefined ? `#${seq}` : `#${segment}:${seq}`;
}

function shortened(name) {
  return name.length <= NAME_CHARACTERS ? name : `${name.slice(0, NAME_CHARACTERS)}…`;
}

/** Returns an empty text if the body is not known. */
export function previewOf(job) {
  if (job.payload !== undefined) return `payload, ${job.payload.contentType}, ${formatBytes(job.payload.size)}`;
  if (job.body_b64 !== undefined) return `binary, ${formatBytes(sizeOf(job))}`;
  if (typeof job.body === "string") return job.body.slice(0, PREVIEW_CHARACTERS);
  return job.isBrief || job.state === "done" ? "" : "no body";
}

/** The time since the job was sent, in whole seconds, which are easier to read while they count up. */
export function ageOf(job, nowMs) {
  const sentAtMs = sentAtOf(job);
  if (sentAtMs === undefined) return NO_VALUE;
  const seconds = Math.floor((nowMs - sentAtMs) / 1000);
  return seconds < 1 ? "< 1 s" : formatDuration(seconds * 1000);
}

/** One line on what the job waits for, or on how it has ended. */
export function describeStatus(job, nowMs) {
  const facts = job.state === "done" ? factsOfEnd(job, nowMs) : factsOfUnfinished(job, nowMs);
  return [job.priority !== undefined && `priority ${job.priority}`, ...facts].filter(Boolean).join(" · ");
}

function factsOfUnfinished({ state, dueAt, deadAt, wait, call, children, hasMovedOn }, nowMs) {
  const isTimed = wait === undefined && call === undefined && dueAt !== undefined;
  return [
    call !== undefined && `waits for the call "${call}"`,
    wait !== undefined && describeWait(wait, nowMs),
    isTimed && `${state === "leased" ? "lease ends" : "due"} in ${formatDuration(Math.max(0, dueAt - nowMs))}`,
    deadAt !== undefined && `died ${formatMoment(deadAt, nowMs)}`,
    hasMovedOn && "redriven or discarded since",
    children !== undefined && describeChildren(children),
  ];
}

function factsOfEnd(job, nowMs) {
  const { timestamp, startedAt, deadAt, endedAt, duplicateOf, takenBy, isBodyOmitted, isErased } = job;
  const hasEnd = endedAt !== undefined;
  return [
    deadAt !== undefined && deadAt !== endedAt && `died ${formatMoment(deadAt, nowMs)}`,
    hasEnd && `ended ${formatMoment(endedAt, nowMs)}`,
    hasEnd && startedAt !== undefined && !isRunEndUnknown(job) && `ran ${formatDuration(Math.max(0, runEndOf(job) - startedAt))}`,
    hasEnd && timestamp !== undefined && `${formatDuration(Math.max(0, endedAt - timestamp))} from send to end`,
    duplicateOf !== undefined && job.replacedBy === undefined && `duplicate of ${duplicateOf}`,
    takenBy !== undefined && `taken by ${takenBy}`,
    isErased ? "erased" : isBodyOmitted && "its body was not kept",
  ];
}

export function errorLineOf({ error, failedStep, outcome }) {
  if (error === undefined || outcome === "succeeded") return "";
  const line = summarizeError(error);
  // The error of an invalid signal names that signal.
  return failedStep === undefined || hasFailedOnSignal({ failedStep }) ? line : `Step "${failedStep}" failed: ${line}`;
}
