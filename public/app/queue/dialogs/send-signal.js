/**
 * The dialogs that send a signal to a job, or replace an invalid one. Only the job's worker can check a value. So if the job waits for
 * the signal, the dialog watches it for a moment, and stays open if the worker rejects the value.
 */
import { pause } from "../../backoff.js";
import { openDialog, showToast } from "../../dialogs.js";
import { element, field, setText, textInput } from "../../dom.js";
import { findJsonProblem } from "../../json-problem.js";
import { errorMessage } from "../../requests.js";
import { typedText } from "../../typed-values.js";
import { changeJob, findJob, signalJob } from "../api.js";
import { summarizeError } from "../errors/summary.js";
import { findInvalidSignal, hasFailedOnSignal } from "../invalid-signal.js";
import { readOpenWaits, waitsForSignal } from "../job/job-wait.js";

const WATCH_LOOKUPS_MAX = 10;
const WATCH_INTERVAL_MS = 100;
const VALUE_CHARACTERS_MAX = 200;
const TOO_LATE_TEXT = "It is too late: the job has ended, or this wait has timed out or got another value.";
const UNDECIDED_TEXT =
  "This wait has timed out or got another value. If that value is invalid, send this one again once the job has failed.";
const IN_DOUBT_TEXT = "The job is past this wait. Its timeline shows whether it has got the signal from the earlier request.";
const FINAL_TEXT =
  "The signal cannot be replaced. The job has stored steps that may depend on the signal, " +
  "so change the handler to accept its value and redrive the job, or discard the job.";

/** Opens at once for the wait that the row shows, and offers the job's others once it knows them. `refresh` reloads the queue. */
export async function openSignalDialog(queue, job, refresh) {
  const optionOf = ({ name }) => element("option", { value: name }, name);
  const chosenName = element("code", {}, job.wait.name);
  const choice = element("select", { onchange: () => setText(chosenName, choice.value) }, optionOf(job.wait));
  const choiceBox = element("div");
  const { node, value } = makeValueField();
  const content = [
    element("p", { class: "signal-name" }, "This ends the job's wait for ", chosenName, ". It cannot be undone."),
    node,
    choiceBox,
  ];
  const submit = ({ isInDoubt }) => send(queue, job, { name: choice.value, valueJson: readJson(value.value), isInDoubt }, refresh);
  openDialog({ title: "Send the signal", subject: [job.ref, job.wait.name], content, submitLabel: "Send", submit });
  const others = (await readOpenWaits(queue, job)).filter(({ type, name }) => type === "wait" && name !== job.wait.name);
  choice.append(...others.map(optionOf));
  if (others.length > 0) choiceBox.append(field("Signal", choice, "The job has several open waits."));
}

/** For a job that is not known to wait for a signal, so the user names it. */
export function openEarlySignalDialog(queue, job, refresh) {
  const name = textInput();
  const { node, value } = makeValueField();
  const content = [
    element("p", {}, "The job keeps the signal until it waits for that name. It cannot be undone."),
    field("Signal", name, "The name that the handler waits for. The name of a sleep ends that sleep."),
    node,
  ];
  const submit = async ({ isInDoubt }) => {
    if (!(await signalJob(queue, job.ref, typedText(name), readJson(value.value))))
      throw new Error(isInDoubt ? IN_DOUBT_TEXT : TOO_LATE_TEXT);
    showToast(`The signal is stored. The job gets it in its wait for "${typedText(name)}"`);
    await refresh();
  };
  openDialog({ title: "Send a signal", subject: job.ref, content, submitLabel: "Send", isReady: () => typedText(name) !== "", submit });
}

/** Rejects if the job no longer has an invalid signal. Opens nothing once `signal` aborts. */
export async function openReplaceSignalDialog(queue, job, refresh, signal) {
  const invalid = await findInvalidSignal(queue, job);
  if (invalid === null) throw new Error(`The signal has been replaced already.${job.state === "dead" ? " Redrive the job." : ""}`);
  // The user may have left, or clicked again, during that lookup.
  if (signal.aborted || document.querySelector("dialog[open]") !== null) return;
  const { node, value } = makeValueField();
  const oldValue = element("code", {}, invalid.valueJson.slice(0, VALUE_CHARACTERS_MAX));
  const content = [
    element("p", { class: "signal-name" }, "The signal ", element("code", {}, invalid.name), " has the invalid value ", oldValue, "."),
    element("p", { class: "job-error" }, summarizeError(job.error ?? "")),
    node,
    element("p", { class: "hint" }, "The job then goes on from its wait, and repeats no stored step. A dead job is redriven."),
  ];
  const submit = ({ isInDoubt }) => send(queue, job, { name: invalid.name, valueJson: readJson(value.value), isInDoubt }, refresh);
  openDialog({ title: "Replace the signal", subject: [job.ref, invalid.name], content, submitLabel: "Send", submit });
}

/** A job that runs again with its invalid signal fails again, unless its handler has changed. */
export function confirmRunWithInvalidSignal(signalName, submitLabel, submit, warnings) {
  const text = [
    "The job still has the invalid signal ",
    element("code", {}, signalName),
    ". It fails again, unless its handler now accepts that value. To give it another value, use Replace signal.",
  ];
  const content = [element("p", { class: "signal-name" }, text), ...warnings];
  openDialog({ title: "Run with the invalid signal", content, submitLabel, submit });
}

function makeValueField() {
  const value = element("textarea", { class: "mono short", rows: "3", spellcheck: "false", autocapitalize: "off" });
  return { value, node: field("Value", value, 'JSON, such as true, "yes" or {"id": 7}. If you leave it empty, it is true.') };
}

function readJson(text) {
  if (text.trim() === "") return "true";
  if (text.trim() === "null") throw new Error("The value null would look like the wait's timeout. Enter another, or none to send true.");
  const problem = findJsonProblem(text);
  if (problem !== null) throw new Error(`The value ${problem}. Put a string in double quotes.`);
  return text;
}

async function send(queue, listed, { name, valueJson, isInDoubt }, refresh) {
  if (!(await signalJob(queue, listed.ref, name, valueJson))) {
    const job = await findJob(queue, listed.ref);
    if ((await findInvalidSignal(queue, job))?.name === name) throw new Error(FINAL_TEXT);
    if (isInDoubt) throw new Error(IN_DOUBT_TEXT);
    throw new Error(job.state === "ready" || job.state === "leased" ? UNDECIDED_TEXT : TOO_LATE_TEXT);
  }
  const [{ value: outcome, reason }] = await Promise.allSettled([followJob(queue, listed.ref)]);
  await refresh();
  if (outcome === undefined) throw new Error(`The signal is stored, but the job may not go on: ${errorMessage(reason)}`);
  if (outcome.invalid?.name === name) {
    throw new Error(`The job's worker has rejected this value. Correct it, and send it again. ${summarizeError(outcome.job.error ?? "")}`);
  }
  showToast(`The signal is sent${describeObstacle(listed, outcome.job)}`);
}

/** Redrives the job if it has died of the signal that is now replaced. Returns it once it has stopped moving, or after about a second. */
async function followJob(queue, ref) {
  let job = await findJob(queue, ref);
  if (job.state === "dead" && hasFailedOnSignal(job) && (await findInvalidSignal(queue, job)) === null) {
    await changeJob(queue, job, "retry");
    job = await findJob(queue, ref);
  }
  for (let count = 0; count < WATCH_LOOKUPS_MAX && (job.state === "ready" || job.state === "leased"); count++) {
    await pause(WATCH_INTERVAL_MS);
    job = await findJob(queue, ref);
  }
  return { job, invalid: job.state === "leased" ? null : await findInvalidSignal(queue, job) };
}

function describeObstacle(listed, job) {
  if (job.state === "ready") return ", but no worker has taken the job yet";
  if (job.state === "leased") return ". The job is still running, so it may yet fail on this value";
  if (job.state === "dead") return `, but the job has died: ${summarizeError(job.error ?? "")}`;
  if (job.state !== "delayed") return "";
  if (!job.snoozed) return ", but the job has failed, and waits for its next attempt";
  return waitsForSignal(job) && job.wait.name === listed.wait?.name ? `, but the job still waits for "${job.wait.name}"` : "";
}
