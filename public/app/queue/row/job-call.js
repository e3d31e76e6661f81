/** A call in a job's timeline: the counts of its children, and links to a few of them. */
import { element, renderWhenChanged, setText } from "../../dom.js";
import { formatCount } from "../../format.js";
import { queueHref } from "../../routes.js";
import { showOutcome } from "../outcomes.js";

const SHOWN_CHILDREN_MAX = 5;
const DETAIL_CHARACTERS_MAX = 200;
const STATE_OF_END = { result: "succeeded", dead: "dead", removed: "removed" };
/** The children that need attention come first. */
const SHOWN_ORDER = ["dead", "open", "removed", "succeeded"];
const TAB_OF_STATE = { dead: "dead", open: "ready", removed: "finished", succeeded: "finished" };

/** As in `3 children: 2 succeeded, 1 open`. */
export function describeChildren(counts) {
  const states = ["succeeded", "dead", "removed", "open"].filter((state) => counts[state] > 0);
  const total = states.reduce((sum, state) => sum + counts[state], 0);
  if (total === 0) return "children are being sent";
  const parts = states.map((state) => `${formatCount(counts[state])} ${state}`);
  return `${formatCount(total)} ${total === 1 ? "child" : "children"}: ${parts.join(", ")}`;
}

/** Completes the timeline's `item` for a call. Returns `{ item, end(step), show() }`, where `end` takes a record of the type `ended`. */
export function makeCall(item, { queue, parent, refs }) {
  const children = refs.map((ref, index) => ({ ref, index, state: "open", detail: "" }));
  const summary = element("p", { class: "job-facts" });
  const list = element("div");
  item.append(" in ", element("a", { href: queueHref(queue) }, queue), summary, list);

  const end = ({ value, resultJson }) => {
    const child = children[value.index];
    // The first end of a child counts.
    if (child?.state !== "open") return;
    child.state = STATE_OF_END[value.end.type] ?? "removed";
    // A plain slice would keep the whole result in memory.
    child.detail = structuredClone((value.end.error?.split("\n")[0] ?? resultJson ?? "").slice(0, DETAIL_CHARACTERS_MAX));
  };
  const childLine = ({ ref, index, state, detail }) => {
    const tag = element("span", { class: "tag" });
    showOutcome(tag, state);
    const link = element("a", { href: queueHref(queue, { job: ref }), title: ref }, refs.length === 1 ? "child" : `child ${index}`);
    return element("p", { class: "job-child" }, tag, link, element("code", {}, detail));
  };
  const show = () => {
    const groups = SHOWN_ORDER.map((state) => children.filter((child) => child.state === state));
    const shown = groups.flat().slice(0, SHOWN_CHILDREN_MAX);
    const worst = shown[0]?.state ?? "open";
    const href = queueHref(queue, { tab: TAB_OF_STATE[worst], search: `parent:${parent}` });
    const more = children.length > shown.length ? [element("a", { href }, "Find all children")] : [];
    item.dataset.children = worst;
    setText(summary, describeChildren(Object.fromEntries(SHOWN_ORDER.map((state, at) => [state, groups[at].length]))));
    renderWhenChanged(list, shown, () => [...shown.map(childLine), ...more]);
  };
  return { item, end, show };
}
