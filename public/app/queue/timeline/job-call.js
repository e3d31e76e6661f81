/** A call in a job's timeline: the counts of its children, and links to a few of them. */
import { element, renderWhenChanged, setText } from "../../dom.js";
import { formatCount, formatNumberOf } from "../../format.js";
import { queueHref } from "../../routes.js";
import { summarizeError } from "../errors/summary.js";
import { showOutcome } from "../outcomes.js";
import { parseRef } from "../refs.js";

const SHOWN_CHILDREN_MAX = 5;
const DETAIL_CHARACTERS_MAX = 200;
const STATE_OF_END = { result: "succeeded", dead: "dead", removed: "removed" };
/** The children that need attention come first. */
const SHOWN_ORDER = ["dead", "open", "unknown", "removed", "succeeded"];
const TAB_OF_STATE = { dead: "dead", open: "ready", unknown: "finished", removed: "finished", succeeded: "finished" };
const REDRIVE_NOTE = "A child that has been redriven since still counts as dead here. Open it to see its current state.";

/** As in `3 children: 2 succeeded, 1 open`. A death is the only end that can be undone, and the parent is not notified of that. */
export function describeChildren(counts) {
  return counts.dead > 0 ? `${countChildren(counts)}, as last reported to this job` : countChildren(counts);
}

function describeCall(counts) {
  return counts.dead > 0 ? `${describeChildren(counts)}. ${REDRIVE_NOTE}` : describeChildren(counts);
}

function countChildren(counts) {
  const states = ["succeeded", "dead", "removed", "open", "unknown"].filter((state) => counts[state] > 0);
  const total = states.reduce((sum, state) => sum + counts[state], 0);
  if (total === 0) return "children are being sent";
  const parts = states.map((state) => `${formatCount(counts[state])} ${state}`);
  return `${formatCount(total)} ${total === 1 ? "child" : "children"}: ${parts.join(", ")}`;
}

/** The children that were open have usually been cancelled since. */
function describeCallOfEndedJob(counts) {
  return counts.open > 0 && counts.dead === 0 ? `${describeCall(counts)} when this job ended` : describeCall(counts);
}

/**
 * Completes the timeline's `item` for a call. Returns `{ end(step), show({ hasJobEnded, isPartial }), endedAtMs() }`, where `end` takes an
 * `ended` record. `isPartial` says that the job's later records are missing.
 */
export function makeCall(item, { queue, parent, refs }) {
  const children = refs.map((ref, index) => ({ ref, index, state: "open", detail: "" }));
  const summary = element("p", { class: "job-facts" });
  const list = element("div");
  let lastEndMs;
  /** An end without its value does not say which child it is of. */
  let omittedEndCount = 0;
  complete(item, queue, summary, list);

  const end = ({ value, valueOmitted, resultJson, atMs }) => {
    if (valueOmitted) {
      omittedEndCount += 1;
      lastEndMs = atMs;
      return;
    }
    const child = children[value.index];
    // The first end of a child counts.
    if (child?.state !== "open") return;
    lastEndMs = atMs;
    child.state = STATE_OF_END[value.end.type] ?? "removed";
    const detail = value.end.error ? summarizeError(value.end.error) : (resultJson ?? "");
    // A plain slice would keep the whole result in memory.
    child.detail = structuredClone(detail.slice(0, DETAIL_CHARACTERS_MAX));
  };
  const childLine = ({ ref, index, state, detail }) => {
    const tag = element("span", { class: "tag" });
    showOutcome(tag, state);
    if (state === "dead") setText(tag, "died");
    const link = childLink(queue, ref, index, refs.length);
    return element("p", { class: "job-child" }, tag, link, element("code", {}, detail));
  };
  const show = ({ hasJobEnded, isPartial }) => {
    const mayLackEnds = isPartial || omittedEndCount > 0;
    const known = mayLackEnds ? children.map((child) => (child.state === "open" ? { ...child, state: "unknown" } : child)) : children;
    const groups = SHOWN_ORDER.map((state) => known.filter((child) => child.state === state));
    const shown = groups.flat().slice(0, SHOWN_CHILDREN_MAX);
    const worst = shown[0]?.state ?? "open";
    const tab = hasJobEnded && worst === "open" ? "finished" : TAB_OF_STATE[worst];
    const more = children.length > shown.length ? [searchLink(queue, parent, tab)] : [];
    item.dataset.children = worst;
    const counts = Object.fromEntries(SHOWN_ORDER.map((state, at) => [state, groups[at].length]));
    setText(summary, hasJobEnded ? describeCallOfEndedJob(counts) : describeCall(counts));
    renderWhenChanged(list, [shown, tab], () => [...shown.map(childLine), ...more]);
  };
  const endedAtMs = () => (children.filter(({ state }) => state === "open").length > omittedEndCount ? undefined : lastEndMs);
  return { end, show, endedAtMs };
}

/** Completes the timeline's `item` for a call in a summary, which has the counts of all children, but not how each one has ended. */
export function showSummarizedCall(item, { queue, count, refs, children: counted }, { parent, isPartial }) {
  // A partial summary may lack the ends of the children that it counts as open.
  const children = isPartial && counted?.open > 0 ? undefined : counted;
  const worst = SHOWN_ORDER.find((state) => children?.[state] > 0);
  const links = refs.map((ref, index) => parseRef(ref) !== null && childLink(queue, ref, index, count));
  const canSearch = parseRef(parent ?? "") !== null;
  const dead = canSearch && count > 1 && worst === "dead" && searchLink(queue, parent, "dead", "Find dead children");
  // The children that were open have usually been cancelled since.
  const more = canSearch && count > refs.length && searchLink(queue, parent, "finished");
  const summary = worst === undefined ? formatNumberOf(count, "child job") : describeCallOfEndedJob(children);
  item.dataset.children = worst ?? "unknown";
  complete(item, queue, element("p", { class: "job-facts" }, summary), element("p", { class: "timeline-children" }, links, dead, more));
}

function complete(item, queue, ...details) {
  item.querySelector(".timeline-label").append(" in ", element("a", { href: queueHref(queue) }, queue));
  item.append(...details);
}

function childLink(queue, ref, index, count) {
  return element("a", { href: queueHref(queue, { job: ref }), title: ref }, count === 1 ? "child" : `child ${index}`);
}

function searchLink(queue, parent, tab, label = "Find all children") {
  return element("a", { href: queueHref(queue, { tab, search: `parent:${parent}` }) }, label);
}
