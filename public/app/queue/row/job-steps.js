/** The timeline of a job's steps, sleeps, waits, signals and calls. */
import { element, renderWhenChanged, setText } from "../../dom.js";
import { formatMoment } from "../../format.js";
import { errorMessage } from "../../requests.js";
import { readJobSteps } from "../api.js";
import { makeCall } from "./job-call.js";
import { formatEnd } from "./job-wait.js";

const VALUE_CHARACTERS_MAX = 500;
/** Marks a call whose sends are not complete. The next record of that call has the same children, and replaces it. */
const PARTIAL_SUFFIX = / \(partial \d+\)$/;
const TYPE_LABELS = { step: "step", sleep: "sleep", wait: "wait for", signal: "signal", elapsed: "time is up for" };

/** Returns `{ node, show(job) }`. Call `show` only while the row is open, because it sends a request. A job without steps shows nothing. */
export function makeTimeline(name, signal) {
  const list = element("ol", { class: "timeline", "aria-label": "Steps", tabindex: "0" });
  const problem = element("p", { class: "job-error" });
  const node = element("div", { hidden: true }, element("h3", {}, "Steps"), list, problem);
  /** A job's records only grow, so each is fetched once. */
  let next = 0;
  let isReading = false;
  const calls = new Map();
  const succeededSteps = new Set();
  /** A step that throws stores no record, so the job's document supplies this item. */
  const failure = element("li", { "data-type": "failed" });

  const addCall = (step, item) => {
    const wholeName = step.name.replace(PARTIAL_SUFFIX, "");
    for (const [callName, call] of calls) {
      if (!PARTIAL_SUFFIX.test(callName) || callName.replace(PARTIAL_SUFFIX, "") !== wholeName) continue;
      call.item.remove();
      calls.delete(callName);
    }
    calls.set(step.name, makeCall(item, step.value));
  };
  const add = (step) => {
    if (step.type === "ended") return calls.get(step.name)?.end(step);
    const item = timelineItem(step);
    if (step.type === "step") succeededSteps.add(step.name);
    if (step.type === "call") addCall(step, item);
    list.append(item);
  };
  const readNew = async (ref) => {
    for (let hasMore = true; hasMore; ) {
      const page = await readJobSteps(name, ref, next, signal);
      for (const step of page.steps) add(step);
      if (page.steps.length > 0) for (const call of calls.values()) call.show();
      next = page.next;
      hasMore = page.more;
    }
  };
  const showFailure = ({ failedStep, error = "" }) => {
    if (failedStep === undefined || succeededSteps.has(failedStep)) return failure.remove();
    const [line] = error.split("\n");
    renderWhenChanged(failure, [failedStep, line], () => ["failed in ", element("strong", {}, failedStep), element("code", {}, line)]);
    if (list.lastChild !== failure) list.append(failure);
  };
  const show = async (job) => {
    const { state } = job;
    if (state === "done") node.hidden = true;
    if (state === "done" || isReading) return;
    isReading = true;
    const [{ status, reason }] = await Promise.allSettled([readNew(job.ref)]);
    isReading = false;
    showFailure(job);
    setText(problem, status === "fulfilled" ? "" : `The steps cannot be read: ${errorMessage(reason)}`);
    list.hidden = list.children.length === 0;
    node.hidden = list.hidden && status === "fulfilled";
  };
  return { node, show };
}

function timelineItem({ type, name, valueJson, ms, atMs }) {
  const nowMs = Date.now();
  return element(
    "li",
    { "data-type": type },
    element("time", { datetime: new Date(atMs).toISOString() }, formatMoment(atMs, nowMs)),
    ` ${TYPE_LABELS[type] ?? type} `,
    element("strong", {}, name),
    ms !== undefined && ` ${formatEnd(atMs + ms, nowMs)}`,
    valueJson !== undefined && element("code", {}, shorten(valueJson)),
  );
}

function shorten(json) {
  return json.length <= VALUE_CHARACTERS_MAX ? json : `${json.slice(0, VALUE_CHARACTERS_MAX)}… (pico queue steps prints all of it)`;
}
