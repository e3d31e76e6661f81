/** One job in the list: a summary with its buttons, which opens to show its body, error, headers and output. */
import { openDialog, showToast } from "../dialogs.js";
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatDuration, formatInstant, formatMoment, formatNumberOf } from "../format.js";
import { errorMessage } from "../requests.js";
import { changeJob, readJobOutput } from "./api.js";

const PREVIEW_CHARACTERS = 200;
const TEXT_CHARACTERS_MAX = 20_000;
const RETRY_LABELS = { delayed: "Run now", dead: "Redrive" };
const DONE = "The queue no longer holds this job. It was acknowledged, cancelled, purged or dropped as a duplicate.";

/** Returns `{ node, show(job, isOpen) }`. */
export function makeJobRow(name, refresh, signal) {
  let job;
  const preview = element("span", { class: "job-preview mono" });
  const facts = element("span", { class: "job-facts" });
  const error = element("span", { class: "job-error" });
  const bar = element("progress", { max: 100, hidden: true, "aria-label": "Progress" });
  const [content, output, buttons] = [element("div"), element("div"), element("div", { class: "acts" })];
  const details = element(
    "details",
    { ontoggle: () => showDetails() },
    element("summary", {}, preview, facts, error, bar),
    content,
    output,
  );

  const change = async (action, done) => {
    const { changed, previousState } = await changeJob(name, job.ref, action);
    showToast(changed ? done : `The job is ${previousState} already`);
    await refresh();
  };
  const makeButtons = () => {
    const verb = job.state === "dead" ? "Discard" : "Cancel";
    const retry = () => change("retry", "The job is ready").catch((failure) => showToast(errorMessage(failure)));
    const cancel = () =>
      openDialog({
        title: `${verb} job ${job.seq}`,
        content: element("p", {}, "It is removed permanently. A worker that has it loses its lease."),
        submitLabel: "Remove the job",
        isDanger: true,
        submit: () => change("cancel", "The job is removed"),
      });
    return [
      job.state in RETRY_LABELS && element("button", { type: "button", onclick: retry }, RETRY_LABELS[job.state]),
      job.state !== "done" && element("button", { type: "button", onclick: cancel }, verb),
    ].filter(Boolean);
  };
  let isReading = false;
  const showDetails = async () => {
    if (details.open) renderWhenChanged(content, [job.state, job.error], () => sectionsOf(job));
    const mayHaveOutput = job.state === "done" || job.headers?.some((header) => header.name === "pico-output");
    if (!mayHaveOutput || isReading || !(details.open || job.state === "leased")) return;
    isReading = true;
    const { events } = await readJobOutput(name, job.ref, signal).catch((failure) => ({
      events: [{ type: "unreadable", error: errorMessage(failure) }],
    }));
    isReading = false;
    const { value } = events.at(-1) ?? {};
    const percent = value?.percent ?? value;
    bar.hidden = job.state !== "leased" || typeof percent !== "number";
    if (!bar.hidden) bar.value = percent;
    renderWhenChanged(output, events, () => section("Latest output", events.map(eventLine).join("\n")));
  };
  const show = (current, isOpen) => {
    job = current;
    details.open ||= isOpen;
    setText(preview, job.state === "done" ? "done" : bodyOf(job).slice(0, PREVIEW_CHARACTERS));
    setText(facts, job.state === "done" ? DONE : factsOf(job, Date.now()));
    setText(error, job.error?.split("\n")[0] ?? "");
    renderWhenChanged(buttons, job.state, makeButtons);
    void showDetails();
  };
  return { node: element("div", { class: "job" }, details, buttons), show };
}

function factsOf({ state, segment, seq, key, timestamp, attempts, dueAt, deadAt }, nowMs) {
  const facts = [
    segment === undefined ? `#${seq}` : `#${segment}:${seq}`,
    key !== undefined && `key ${key}`,
    `sent ${formatMoment(timestamp, nowMs)}`,
    attempts > 0 && (state === "leased" ? `attempt ${attempts}` : formatNumberOf(attempts, "failed attempt")),
    dueAt !== undefined && `${state === "leased" ? "lease ends" : "due"} in ${formatDuration(Math.max(0, dueAt - nowMs))}`,
    deadAt !== undefined && `died ${formatMoment(deadAt, nowMs)}`,
  ];
  return facts.filter(Boolean).join(" · ");
}

function sectionsOf(job) {
  if (job.state === "done") return [];
  const headers = (job.headers ?? []).map(({ name, value, value_b64: encoded }) => `${name}: ${value ?? encoded ?? ""}`);
  const lines = [`reference: ${job.ref}`, `state: ${job.state}`, `sent: ${formatInstant(job.timestamp)}`, ...headers];
  return [
    ...section("Body", indented(bodyOf(job))),
    ...section("Last error", job.error ?? ""),
    ...section("Details and headers", lines.join("\n")),
  ];
}

function section(title, text) {
  const shown = text.length <= TEXT_CHARACTERS_MAX ? text : `${text.slice(0, TEXT_CHARACTERS_MAX)}…`;
  return text === "" ? [] : [element("h3", {}, title), element("pre", { class: "record-text", tabindex: "0" }, shown)];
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

function eventLine({ type, attempt, value, error }) {
  return `${type}: ${type === "started" ? `attempt ${attempt}` : (error ?? JSON.stringify(value))}`;
}
