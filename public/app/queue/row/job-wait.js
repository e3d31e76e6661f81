/** Why a delayed job waits, and the dialogs that end its wait for a signal. */
import { openDialog, showToast } from "../../dialogs.js";
import { element, field, setState, setText } from "../../dom.js";
import { formatDuration, formatMoment } from "../../format.js";
import { findJob, signalJob } from "../api.js";

/** A wait without a timeout is stored as one of 100 years. */
const ENDLESS_MS = 50 * 365 * 86_400_000;

export function waitsForSignal({ wait }) {
  return wait?.type === "wait";
}

/** Whether it waits for a signal or for its children, and not only for a time. */
export function waitsForOthers(job) {
  return waitsForSignal(job) || job.call !== undefined;
}

export function showDelayReason(tag, job) {
  const { label, state } = delayReasonOf(job);
  setText(tag, label);
  setState(tag, state);
}

function delayReasonOf(job) {
  if (waitsForSignal(job)) return { label: "needs signal", state: "signal" };
  if (job.call !== undefined) return { label: "awaits children", state: "warn" };
  if (job.snoozed) return { label: job.wait === undefined ? "snoozed" : "sleeping", state: "asleep" };
  return job.attempts > 0 ? { label: "backoff", state: "bad" } : { label: "delayed", state: "neutral" };
}

export function describeWait({ type, name, untilMs }, nowMs) {
  const what = type === "wait" ? `waits for the signal "${name}"` : `sleeps in "${name}"`;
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

/** Opens at once for the wait that the row shows, and offers the job's others once it knows them. `refresh` reloads the queue. */
export async function openSignalDialog(queue, job, refresh) {
  const optionOf = ({ name }) => element("option", { value: name }, name);
  const chosenName = element("code", {}, job.wait.name);
  const choice = element("select", { onchange: () => setText(chosenName, choice.value) }, optionOf(job.wait));
  const choiceBox = element("div");
  const value = element("textarea", { class: "mono short", rows: "3", spellcheck: "false", autocapitalize: "off", placeholder: "null" });
  const submit = async () => {
    const isAccepted = await signalJob(queue, job.ref, choice.value, readJson(value.value));
    if (!isAccepted) throw new Error("It is too late: the job has ended, or this wait has timed out or got another value.");
    showToast("The signal is sent");
    await refresh();
  };
  const content = [
    element("p", { class: "signal-name" }, "This ends the job's wait for ", chosenName, ". It cannot be undone."),
    field("Value", value, 'Optional JSON, such as true, "yes" or {"id": 7}.'),
    choiceBox,
  ];
  openDialog({ title: "Send the signal", content, submitLabel: "Send", submit });
  const others = (await readOpenWaits(queue, job)).filter(({ type, name }) => type === "wait" && name !== job.wait.name);
  choice.append(...others.map(optionOf));
  if (others.length > 0) choiceBox.append(field("Signal", choice, "The job has several open waits."));
}

/** A retry takes the branch of the timeout, which may be a refund, so it needs a confirmation. */
export function confirmTimeout(signalName, submit) {
  const text = [
    "The job goes on without the signal ",
    element("code", {}, signalName),
    ", as if its time were up. Any other wait or sleep that it is in ends too. This cannot be undone.",
  ];
  const content = element("p", { class: "signal-name" }, text);
  openDialog({ title: "Time out the wait", content, submitLabel: "Time out", isDanger: true, submit });
}

function readJson(text) {
  if (text.trim() === "") return "null";
  try {
    JSON.parse(text);
    return text;
  } catch (error) {
    throw new Error(`The value is not JSON (${error.message}). Put a string in double quotes.`, { cause: error });
  }
}
