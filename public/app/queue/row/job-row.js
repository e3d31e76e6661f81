/** One job in the list: a summary with its buttons, which opens to show its steps, body, error, headers and output. */
import { openDialog, showToast } from "../../dialogs.js";
import { element, renderWhenChanged, setText } from "../../dom.js";
import { formatDuration, formatInstant, formatMoment, formatNumberOf } from "../../format.js";
import { errorMessage } from "../../requests.js";
import { changeJob, readJobOutput } from "../api.js";
import { showOutcome } from "../outcomes.js";
import { makeTimeline } from "./job-steps.js";
import { confirmTimeout, describeWait, openSignalDialog, readOpenWaits, showDelayReason, waitsForSignal } from "./job-wait.js";

const PREVIEW_CHARACTERS = 200;
const TEXT_CHARACTERS_MAX = 20_000;
const RETRY_LABELS = { delayed: "Run now", dead: "Redrive" };
const UNKNOWN_END = "The queue no longer holds this job, and does not remember how it ended.";
const LOST = "Retention, a trim or a delete removed this job before it had finished.";

/** Returns `{ node, show(job, isOpen) }`. */
export function makeJobRow(name, refresh, signal) {
  let job;
  const tag = element("span", { class: "tag", hidden: true });
  const preview = element("span", { class: "job-preview mono" });
  const facts = element("span", { class: "job-facts" });
  const error = element("span", { class: "job-error" });
  const bar = element("progress", { max: 100, hidden: true, "aria-label": "Progress" });
  const buttons = element("div", { class: "acts" });
  const timeline = makeTimeline(name, signal);
  const sections = {
    waits: makeSection("Open waits"),
    body: makeSection("Body"),
    error: makeSection("Last error"),
    details: makeSection("Details and headers"),
    output: makeSection("Latest output"),
  };
  const details = element(
    "details",
    { ontoggle: () => showDetails() },
    element("summary", {}, tag, preview, facts, error, bar),
    timeline.node,
    Object.values(sections).map(({ node }) => node),
  );

  const change = async (action, done) => {
    const { state } = job;
    const { changed, previousState } = await changeJob(name, job, action);
    const refusal = previousState === state ? "The job has moved on, so nothing was changed" : `The job is ${previousState} already`;
    showToast(changed ? done : refusal);
    await refresh();
  };
  const retry = (event) => {
    // By the second click of a double click, the row may show the job's next sleep.
    if (event.detail > 1) return;
    change("retry", "The job is ready").catch((failure) => showToast(errorMessage(failure)));
  };
  const timeOut = () => {
    // The job may get its signal, and reach its next wait, while the dialog is open.
    const shown = job;
    confirmTimeout(shown.wait.name, async () => {
      const { changed } = await changeJob(name, shown, "retry");
      if (!changed) throw new Error("the job has run since, or no longer waits for this signal, so nothing was changed");
      showToast("The wait has timed out");
      await refresh();
    });
  };
  const makeButtons = () => {
    const verb = job.state === "dead" ? "Discard" : "Cancel";
    const cancel = () =>
      openDialog({
        title: `${verb} job ${job.seq}`,
        content: element("p", {}, "It is removed permanently. A worker that has it loses its lease."),
        submitLabel: "Remove the job",
        isDanger: true,
        submit: () => change("cancel", "The job is removed"),
      });
    if (waitsForSignal(job)) {
      const send = () => openSignalDialog(name, job, refresh);
      return [
        element("button", { type: "button", onclick: send }, "Send signal"),
        element("button", { type: "button", onclick: timeOut }, "Time out the wait"),
        element("button", { type: "button", onclick: cancel }, verb),
      ];
    }
    return [
      job.state in RETRY_LABELS && element("button", { type: "button", onclick: retry }, RETRY_LABELS[job.state]),
      job.state !== "done" && element("button", { type: "button", onclick: cancel }, verb),
    ].filter(Boolean);
  };
  let isReading = false;
  const showOutput = async () => {
    isReading = true;
    const events = await readJobOutput(name, job.ref, signal).catch((failure) => [{ type: "unreadable", error: errorMessage(failure) }]);
    isReading = false;
    const percent = job.state === "leased" ? percentOf(events) : null;
    bar.hidden = percent === null;
    if (percent !== null) bar.value = percent;
    sections.output.show(events.map(eventLine).join("\n"));
  };
  let isReadingWaits = false;
  const showWaits = async () => {
    isReadingWaits = true;
    const waits = await readOpenWaits(name, job, signal);
    isReadingWaits = false;
    // The summary has a single one already.
    sections.waits.show(waits.length > 1 ? waits.map((wait) => describeWait(wait, Date.now())).join("\n") : "");
  };
  const showDetails = () => {
    const isDone = job.state === "done";
    if (details.open) {
      void timeline.show(job);
      if (!isReadingWaits) void showWaits();
      sections.body.show(isDone ? "" : indented(bodyOf(job)));
      sections.error.show(job.error ?? "");
      sections.details.show(detailsOf(job));
    }
    const mayHaveOutput = isDone || job.headers?.some((header) => header.name === "pico-output");
    if (mayHaveOutput && !isReading && (details.open || job.state === "leased")) void showOutput();
  };
  const show = (current, isOpen) => {
    const isDone = current.state === "done";
    job = current;
    details.open ||= isOpen;
    if (isDone) {
      tag.hidden = false;
      showOutcome(tag, job.outcome ?? (job.lost ? "lost" : "done"));
    } else showDelayReason(tag, job);
    setText(preview, isDone ? job.ref : bodyOf(job).slice(0, PREVIEW_CHARACTERS));
    setText(facts, isDone ? factsOfEnd(job, Date.now()) : factsOf(job, Date.now()));
    setText(error, job.error?.split("\n")[0] ?? "");
    if (job.state !== "leased") bar.hidden = true;
    renderWhenChanged(buttons, [job.state, waitsForSignal(job) && job.wait.name], makeButtons);
    showDetails();
  };
  return { node: element("div", { class: "job" }, details, buttons), show };
}

/** The text changes in place, so that its box keeps the focus. A section without text is hidden. */
function makeSection(title) {
  const box = element("pre", { class: "record-text", tabindex: "0" });
  const node = element("div", { hidden: true }, element("h3", {}, title), box);
  const show = (text) => {
    node.hidden = text === "";
    setText(box, text.length <= TEXT_CHARACTERS_MAX ? text : `${text.slice(0, TEXT_CHARACTERS_MAX)}…`);
  };
  return { node, show };
}

function factsOf({ state, segment, seq, key, timestamp, attempts, dueAt, deadAt, wait }, nowMs) {
  const facts = [
    segment === undefined ? `#${seq}` : `#${segment}:${seq}`,
    key !== undefined && `key ${key}`,
    `sent ${formatMoment(timestamp, nowMs)}`,
    attempts > 0 && (state === "leased" ? `attempt ${attempts}` : formatNumberOf(attempts, "failed attempt")),
    wait !== undefined && describeWait(wait, nowMs),
    wait === undefined &&
      dueAt !== undefined &&
      `${state === "leased" ? "lease ends" : "due"} in ${formatDuration(Math.max(0, dueAt - nowMs))}`,
    deadAt !== undefined && `died ${formatMoment(deadAt, nowMs)}`,
  ];
  return facts.filter(Boolean).join(" · ");
}

function factsOfEnd({ outcome, lost, endedAt, attempts, duplicateOf, movedTo }, nowMs) {
  if (movedTo !== undefined) return `redriven as ${movedTo}`;
  if (lost) return LOST;
  if (outcome === undefined) return duplicateOf === undefined ? UNKNOWN_END : `duplicate of ${duplicateOf}`;
  const facts = [
    `ended ${formatMoment(endedAt, nowMs)}`,
    attempts > 0 && formatNumberOf(attempts, "attempt"),
    duplicateOf !== undefined && `duplicate of ${duplicateOf}`,
  ];
  return facts.filter(Boolean).join(" · ");
}

function detailsOf({ ref, state, timestamp, endedAt, duplicateOf, headers = [] }) {
  const lines = [
    `reference: ${ref}`,
    `state: ${state}`,
    timestamp !== undefined && `sent: ${formatInstant(timestamp)}`,
    endedAt !== undefined && `ended: ${formatInstant(endedAt)}`,
    duplicateOf !== undefined && `duplicate of: ${duplicateOf}`,
    ...headers.map(({ name, value, value_b64: encoded }) => `${name}: ${value ?? encoded ?? ""}`),
  ];
  return lines.filter(Boolean).join("\n");
}

function bodyOf({ body, body_b64: encoded, payload }) {
  if (payload !== undefined) return `payload, ${payload.contentType}`;
  return body ?? (encoded === undefined ? "null" : `base64 ${encoded}`);
}

/** Indents JSON only if parsing changes nothing else, as it would a 64-bit id. */
function indented(text) {
  try {
    const value = JSON.parse(text);
    return JSON.stringify(value) === text ? JSON.stringify(value, null, 2) : text;
  } catch {
    return text;
  }
}

/** Returns the current attempt's latest percentage, or null if it has reported none. A command reports its progress as text. */
function percentOf(events) {
  for (const { type, value } of events.toReversed()) {
    if (type !== "progress") return null;
    const percent = value?.percent ?? value;
    if (typeof percent === "number") return Number.isFinite(percent) ? percent : null;
    if (typeof percent === "string" && /^\s*\d{1,3}(\.\d+)?\s*%?\s*$/.test(percent)) return Number.parseFloat(percent);
  }
  return null;
}

function eventLine({ type, attempt, valueJson, error, outcome }) {
  if (type === "started") return `started: attempt ${attempt}`;
  return `${outcome ?? type}: ${error ?? valueJson ?? "null"}`;
}
