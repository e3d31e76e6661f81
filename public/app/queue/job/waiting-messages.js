/** The jobs that wait behind a workflow in an ordered queue. It can take them as messages, and its timeline then has them. */
import { element, renderWhenChanged, setText } from "../../dom.js";
import { formatMoment } from "../../format.js";
import { nodeNowMs } from "../../node-clock.js";
import { errorMessage } from "../../requests.js";
import { queueHref } from "../../routes.js";
import { findJob, listJobs } from "../api.js";
import { nameOf, previewOf } from "./job-facts.js";

const LISTED_MAX = 10;
/** A request may search a long backlog. So the pause after it is at least this many times as long as it took. */
const PAUSE_PER_DURATION = 10;

/** Returns `{ node, show(job, queue, { hasSteps, takesMessages }) }`. Call `show` on each poll. */
export function makeWaitingMessages(name, signal) {
  const title = element("h2");
  const list = element("ol", { class: "waiting-messages" });
  const note = element("span");
  const link = element("a", {}, "Find all jobs of this key");
  const problem = element("p", { class: "job-error" });
  const footer = element("p", { class: "job-facts" }, note, " ", link);
  const node = element("section", { class: "panel", "aria-label": "Waiting messages", hidden: true }, title, list, footer, problem);
  let isWanted = false;
  let found = { jobs: [], isComplete: true };
  let error = null;
  let nextLoadAtMs = 0;

  const render = () => {
    const { jobs, isComplete } = found;
    node.hidden = !isWanted || (jobs.length === 0 && isComplete && error === null);
    renderWhenChanged(list, jobs, () => jobs.map((job) => makeItem(name, job)));
    const fate = "A job that this one does not take as a message runs by itself afterwards.";
    setText(note, isComplete ? fate : `More may be waiting. ${fate}`);
    setText(problem, error === null ? "" : `They cannot be listed: ${errorMessage(error)}`);
  };
  const load = async (job, queue) => {
    const startMs = Date.now();
    nextLoadAtMs = Number.POSITIVE_INFINITY;
    const [{ value = found, reason = null }] = await Promise.allSettled([findLaterJobs(name, job, queue, signal)]);
    if (signal.aborted) return;
    nextLoadAtMs = Date.now() + PAUSE_PER_DURATION * (Date.now() - startMs);
    found = value;
    error = reason;
    render();
  };
  const show = (job, queue, { hasSteps, takesMessages }) => {
    // The later jobs of a key go on without a dead one.
    const isUnfinished = job.state !== "done" && job.state !== "dead";
    isWanted = queue.ordered && hasSteps && isUnfinished && typeof job.key === "string" && job.key !== "";
    if (!isWanted) return render();
    setText(title, takesMessages && job.blockedBy === undefined ? "Waiting messages" : "Later jobs of this key");
    node.ariaLabel = title.textContent;
    link.setAttribute("href", queueHref(name, { tab: "ready", search: `key:"${job.key.replace(/["\\]/g, "\\$&")}"` }));
    if (Date.now() >= nextLoadAtMs) void load(job, queue);
  };
  return { node, show };
}

/** Returns `{ jobs, isComplete }`, with those that are due first. */
async function findLaterJobs(name, { ref, key, state: ownState, blockedBy }, queue, signal) {
  const states = ["ready", "delayed"].filter((state) => queue[state] > (state === ownState ? 1 : 0));
  // The job itself may be among the matches.
  const pages = await Promise.all(states.map((state) => listJobs(name, { state, filter: { key }, limit: LISTED_MAX + 1, signal })));
  // A redriven or rerun job may be behind a workflow of its key that has begun meanwhile.
  const isAhead = (job) => job.ref === blockedBy || job.wait !== undefined || job.call !== undefined;
  const later = pages.flatMap(({ messages }) => messages).filter((job) => job.ref !== ref && !isAhead(job));
  const jobs = await Promise.all(later.slice(0, LISTED_MAX).map((job) => withObstacle(name, job, signal)));
  return { jobs, isComplete: later.length <= LISTED_MAX && pages.every(({ next }) => next === undefined) };
}

/** Only a lookup says why a job is not taken. The job may have gone by then. */
async function withObstacle(name, job, signal) {
  if (job.state !== "ready") return job;
  const [{ value: found }] = await Promise.allSettled([findJob(name, job.ref, signal)]);
  return { ...job, notTaken: found?.notTaken };
}

function makeItem(queue, job) {
  const moment = (ms) => formatMoment(ms, nodeNowMs());
  const times = ` sent ${moment(job.timestamp)}${job.state === "delayed" ? `, due ${moment(job.dueAt)}` : ""}`;
  const link = element("a", { href: queueHref(queue, { job: job.ref }) }, nameOf(job));
  const obstacle = job.notTaken !== undefined && element("p", { class: "hint" }, `Not taken: ${job.notTaken}.`);
  return element("li", {}, link, element("span", { class: "job-facts" }, times), element("code", {}, previewOf(job)), obstacle);
}
