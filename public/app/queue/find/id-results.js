/** Shows where a search of many queues has found an id, and which queues it has not searched. */
import { element } from "../../dom.js";
import { formatCount, formatNumberOf } from "../../format.js";
import { LISTED_NAMES_MAX } from "../../pages/list-all.js";
import { errorMessage } from "../../requests.js";
import { queueHref } from "../../routes.js";
import { TABS } from "../panel/tabs.js";

const NAMED_QUEUES_MAX = 200;

export function hrefOfMatch(id, { queue, state, ref, isInTab }) {
  const { tab } = TABS[state];
  return queueHref(queue, isInTab ? { tab, search: queryFor(id) } : { tab, job: ref });
}

function queryFor(id) {
  return /[\s"\\]/.test(id) ? `id:"${id.replace(/["\\]/g, "\\$&")}"` : `id:${id}`;
}

export function isComplete({ error, pending, gaps, isCut }) {
  return error === null && pending?.size === 0 && gaps.length === 0 && !isCut;
}

/** `limits` are sentences about the queues that were left out from the start. */
export function resultNodes(search, limits) {
  const { id, matches, gaps, error, isRunning } = search;
  const pending = isRunning ? [] : [...(search.pending ?? [])];
  const link = (queue) => element("a", { class: "stream-name mono", href: queueHref(queue, { search: queryFor(id) }) }, queue);
  const gapList = () => nameList(gaps, ({ queue, reason }) => [link(queue), `: ${reason}`]);
  const pendingTitle = `Not searched: ${formatNumberOf(pending.length, "more queue")}`;
  return [
    element("h2", {}, titleOf(search), " ", element("code", {}, id)),
    error !== null && element("p", { class: "form-problem", role: "alert" }, errorMessage(error)),
    matches.length > 0 &&
      element(
        "ul",
        { class: "id-matches" },
        matches.map((match) => matchItem(id, match)),
      ),
    element("p", { class: "list-status", role: "status" }, [...coverageOf(search), ...limits].join(" ")),
    gaps.length > 0 &&
      element("div", { class: "warning" }, `Could not be searched completely: ${formatNumberOf(gaps.length, "queue")}`, gapList()),
    pending.length > 0 && element("details", {}, element("summary", {}, pendingTitle), nameList(pending, link)),
  ].filter(Boolean);
}

function titleOf(search) {
  if (search.matches.length > 0) return "Jobs with the id";
  if (search.isRunning) return "Searching for";
  return isComplete(search) ? "No job found with the id" : "Not found so far:";
}

function matchItem(id, match) {
  const { queue, state, outcome, isInDoubt } = match;
  return element(
    "li",
    {},
    element("a", { class: "stream-name mono", href: hrefOfMatch(id, match) }, queue),
    " ",
    isInDoubt
      ? element("span", { class: "tag", "data-state": "warn" }, "In doubt")
      : element("span", { class: "tag", "data-state": state === "dead" ? "bad" : null }, TABS[state].label),
    outcome !== undefined && ` ${outcome}`,
  );
}

function coverageOf({ searchedCount, unused, withoutStreamCount, isCut }) {
  return [
    `Searched ${formatNumberOf(searchedCount, "queue")}.`,
    withoutStreamCount > 0 &&
      `In ${formatCount(withoutStreamCount)} of them, a finished job is found only for as long as the queue keeps it, which its settings show.`,
    unused.length > 0 && `Skipped ${formatNumberOf(unused.length, "queue")} that never had a job.`,
    isCut && `Only the first ${formatCount(LISTED_NAMES_MAX)} names are included, so enter a part of the queue's name.`,
  ].filter(Boolean);
}

function nameList(items, contentOf) {
  const shown = items.slice(0, NAMED_QUEUES_MAX).map((item) => element("li", {}, contentOf(item)));
  const restCount = items.length - shown.length;
  return element("ul", { class: "id-queues" }, shown, restCount > 0 && element("li", {}, `and ${formatCount(restCount)} more`));
}
