/** Why a delayed job waits, and the dialog that times out its wait for a signal or a message. */
import { openDialog } from "../../dialogs.js";
import { element, setState, setText } from "../../dom.js";
import { formatDuration, formatMoment } from "../../format.js";
import { findJob } from "../api.js";
import { givenNameOf, isAboutMessage } from "../messages.js";

/** A wait without a timeout is stored as one of 100 years. */
const ENDLESS_MS = 50 * 365 * 86_400_000;
const WAIT_PHRASES = { wait: "waits for the signal", sleep: "sleeps in", retry: "waits to retry the step" };

export function waitsForSignal({ wait }) {
  return wait?.type === "wait" && !isAboutMessage(wait);
}

export function waitsForMessage({ wait }) {
  return wait !== undefined && isAboutMessage(wait);
}

/** Whether it waits for a signal, a message or its children, and not only for a time. */
export function waitsForOthers(job) {
  return job.wait?.type === "wait" || job.call !== undefined;
}

export function showDelayReason(tag, job) {
  const { label, state } = delayReasonOf(job);
  setText(tag, label);
  setState(tag, state);
}

function delayReasonOf(job) {
  if (waitsForSignal(job)) return { label: "needs signal", state: "signal" };
  if (waitsForMessage(job)) return { label: "awaits message", state: "asleep" };
  if (job.wait?.type === "retry") return { label: "backoff", state: "bad" };
  if (job.call !== undefined) return { label: "awaits children", state: "warn" };
  if (job.snoozed) return { label: job.wait === undefined ? "snoozed" : "sleeping", state: "asleep" };
  return job.attempts > 0 ? { label: "backoff", state: "bad" } : { label: "delayed", state: "neutral" };
}

export function describeWait(wait, nowMs) {
  const { type, untilMs } = wait;
  const what = `${isAboutMessage(wait) ? "waits for the next message in" : WAIT_PHRASES[type]} "${givenNameOf(wait)}"`;
  const leftMs = Math.max(0, untilMs - nowMs);
  return leftMs > ENDLESS_MS ? `${what} ${formatEnd(untilMs, nowMs)}` : `${what} ${formatEnd(untilMs, nowMs)} (${formatDuration(leftMs)})`;
}

export function formatEnd(untilMs, nowMs) {
  return untilMs - nowMs > ENDLESS_MS ? "without a timeout" : `until ${formatMoment(untilMs, nowMs)}`;
}

/** A list of jobs has only one wait of each. That one stands in for all if the lookup fails. */
export async function readOpenWaits(queue, { ref, wait, waits }, signal) {
  if (wait === undefined) return [];
  if (waits !== undefined) return waits;
  const [{ value: found }] = await Promise.allSettled([findJob(queue, ref, signal)]);
  return found?.waits ?? [wait];
}

/** The job takes the branch of the timeout, which may be a refund, so it needs a confirmation. */
export function confirmTimeout(wait, submit) {
  const missing = isAboutMessage(wait) ? "a message in " : "the signal ";
  const name = element("code", {}, givenNameOf(wait));
  const text = ["The job goes on without ", missing, name, ", as if its time were up. This cannot be undone."];
  const content = element("p", { class: "signal-name" }, text);
  openDialog({ title: "Time out the wait", content, submitLabel: "Time out", isDanger: true, submit });
}
