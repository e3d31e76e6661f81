/** The table of jobs, and one of its rows. A row shows what its list has returned and a running job's progress, and links to the job's page. */
import { element, renderWhenChanged, setText } from "../../dom.js";
import { formatCount, NO_VALUE } from "../../format.js";
import { nodeNowMs } from "../../node-clock.js";
import { queueHref } from "../../routes.js";
import { readJobOutput } from "../api.js";
import { takenMessagesNoteOf } from "../errors/summary.js";
import { makeJobButtons } from "../job/job-buttons.js";
import { ageOf, describeStatus, errorLineOf, headerOf, namesOf, previewOf, showState } from "../job/job-facts.js";
import { makeProgressReader } from "../job/job-progress.js";
import { parseRef } from "../refs.js";

const COLUMNS = ["State", "Job", "Preview", "Age", "Attempts"];
const MIDDLE_BUTTON = 1;

/** `body` is the `tbody` for the rows. */
export function makeJobTable(body) {
  const headings = COLUMNS.map((label) => element("th", { scope: "col" }, label));
  const actions = element("th", { scope: "col" }, element("span", { class: "visually-hidden" }, "Actions"));
  const head = element("thead", {}, element("tr", {}, headings, actions));
  return element("table", { class: "job-table", "aria-label": "Jobs", hidden: true }, head, body);
}

/** `onChanged` gets the jobs that a button has acted on. Returns `{ node, show(job, queue) }`. */
export function makeJobRow(name, onChanged, visibility) {
  const tag = element("span", { class: "tag" });
  const heading = element("th", { scope: "row", "data-cell": "job" });
  const preview = element("span", { class: "job-preview mono" });
  const error = element("span", { class: "job-error" });
  const status = element("span", { class: "job-facts" });
  const age = element("td", { class: "number", "data-cell": "age", "data-label": "Age" });
  const attempts = element("td", { class: "number", "data-cell": "attempts", "data-label": "Attempts" });
  const progress = makeProgressBar(name, visibility);
  const buttons = makeJobButtons(name, onChanged, () => visibility.signal);
  const followLink = (event) => passClickTo(heading.querySelector("a"), event);
  const node = element(
    "tr",
    { class: "job" },
    element("td", { "data-cell": "state" }, tag),
    heading,
    element("td", { "data-cell": "preview", onclick: followLink, onauxclick: followLink }, preview, error, status, progress.node),
    age,
    attempts,
    element("td", { "data-cell": "actions" }, buttons.node),
  );
  const show = (job, queue) => {
    const nowMs = nodeNowMs();
    const names = namesOf(job);
    showState(tag, job);
    renderWhenChanged(heading, [job.ref, names], () => [jobLink(name, job, names)]);
    setText(preview, previewOf(job));
    setText(error, errorLineOf(job));
    setText(status, [describeStatus(job, nowMs), takenMessagesNoteOf(job)].filter(Boolean).join(" · "));
    setText(age, ageOf(job, nowMs));
    setText(attempts, job.attempts === undefined ? NO_VALUE : formatCount(job.attempts));
    void progress.show(job);
    buttons.show(job, queue);
  };
  return { node, show };
}

/** Treats a click as one on the link, unless it ends a drag that has selected text. */
function passClickTo(link, { button, ctrlKey, metaKey, shiftKey }) {
  if (link === null || button > MIDDLE_BUTTON) return;
  if (button === MIDDLE_BUTTON || ctrlKey || metaKey) window.open(link.href, "_blank", "noopener");
  else if (!shiftKey && getSelection().isCollapsed) link.click();
}

/** Returns `{ node, show(job) }`. Each new object for a running job with an output costs a request. */
function makeProgressBar(name, visibility) {
  const node = element("progress", { max: 100, "aria-label": "Progress", hidden: true });
  const readPercent = makeProgressReader(name);
  let shown = null;
  let isReading = false;
  const show = async (job) => {
    const mayHaveProgress = job.state === "leased" && headerOf(job, "pico-output") !== undefined;
    if (!mayHaveProgress) node.hidden = true;
    if (!mayHaveProgress || job === shown || isReading || visibility.isHidden) return;
    shown = job;
    isReading = true;
    // The job's page says why an output cannot be read.
    const reading = readJobOutput(name, job.ref).then((latest) => readPercent(job.ref, latest));
    const [{ value: percent = null }] = await Promise.allSettled([reading]);
    isReading = false;
    node.hidden = percent === null;
    if (percent !== null) node.value = percent;
  };
  return { node, show };
}

/** A record that stands for several jobs has no reference, and so no page. */
function jobLink(queue, { ref, position, outcome, endedAt }, [title, ...others]) {
  const parts = [element("span", { class: "job-name" }, title), " ", element("span", { class: "job-aliases" }, others.join(" · "))];
  if (parseRef(ref ?? "") === null) return element("span", {}, parts);
  // A job goes on after a redrive, so its reference alone would lead to a later state.
  const died = outcome === "dead" && position !== undefined ? endedAt : undefined;
  return element("a", { class: "job-link", href: queueHref(queue, { job: ref, died }) }, parts);
}
