/** The timeline of a job's steps, sleeps, waits and signals. */
import { element, setText } from "../../dom.js";
import { formatMoment } from "../../format.js";
import { errorMessage } from "../../requests.js";
import { readJobSteps } from "../api.js";
import { formatEnd } from "./job-wait.js";

const VALUE_CHARACTERS_MAX = 500;
const TYPE_LABELS = { step: "step", sleep: "sleep", wait: "wait for", signal: "signal", elapsed: "time is up for" };

/** Returns `{ node, show(job) }`. Call `show` only while the row is open, because it sends a request. A job without steps shows nothing. */
export function makeTimeline(name, signal) {
  const list = element("ol", { class: "timeline", "aria-label": "Steps", tabindex: "0" });
  const problem = element("p", { class: "job-error" });
  const node = element("div", { hidden: true }, element("h3", {}, "Steps"), list, problem);
  /** A job's records only grow, so each is fetched once. */
  let next = 0;
  let isReading = false;

  const readNew = async (ref) => {
    for (let hasMore = true; hasMore; ) {
      const page = await readJobSteps(name, ref, next, signal);
      list.append(...page.steps.map(timelineItem));
      next = page.next;
      hasMore = page.more;
    }
  };
  const show = async ({ ref, state }) => {
    if (state === "done") node.hidden = true;
    if (state === "done" || isReading) return;
    isReading = true;
    const [{ status, reason }] = await Promise.allSettled([readNew(ref)]);
    isReading = false;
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
