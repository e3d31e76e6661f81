/** Shows where a search of many queues has found an id, and which queues it could not search. */
import { element } from "../../dom.js";
import { formatCount, formatNumberOf } from "../../format.js";
import { errorMessage } from "../../requests.js";
import { queueHref } from "../../routes.js";
import { TABS } from "../panel/tabs.js";

const NAMED_QUEUES_MAX = 200;

export function hrefOfMatch({ queue, state, ref }) {
  return queueHref(queue, { tab: TABS[state].tab, job: ref });
}

function queryFor(id) {
  return /[\s"\\]/.test(id) ? `id:"${id.replace(/["\\]/g, "\\$&")}"` : `id:${id}`;
}

export function isComplete({ hasMore, gaps }) {
  return !hasMore && gaps.length === 0;
}

/** `limits` are sentences about the queues that were left out from the start. */
export function resultNodes(search, limits) {
  const { id, matches, gaps, error } = search;
  const link = (queue) => element("a", { class: "stream-name mono", href: queueHref(queue, { search: queryFor(id) }) }, queue);
  const gapList = () => nameList(gaps, ({ queue, problem }) => [link(queue), `: ${problem}`]);
  return [
    element("h2", {}, titleOf(search), " ", element("code", {}, id)),
    error !== null && element("p", { class: "form-problem", role: "alert" }, errorMessage(error)),
    matches.length > 0 && element("ul", { class: "id-matches" }, matches.map(matchItem)),
    element("p", { class: "list-status", role: "status" }, [...coverageOf(search), ...limits].join(" ")),
    gaps.length > 0 &&
      element("div", { class: "warning" }, `Could not be searched completely: ${formatNumberOf(gaps.length, "queue")}`, gapList()),
  ].filter(Boolean);
}

function titleOf(search) {
  if (search.matches.length > 0) return "Jobs with the id";
  if (search.isRunning) return "Searching for";
  return isComplete(search) ? "No job found with the id" : "Not found so far:";
}

function matchItem(match) {
  const { queue, state, outcome, isInDoubt } = match;
  return element(
    "li",
    {},
    element("a", { class: "stream-name mono", href: hrefOfMatch(match) }, queue),
    " ",
    isInDoubt
      ? element("span", { class: "tag", "data-state": "warn" }, "In doubt")
      : element("span", { class: "tag", "data-state": state === "dead" ? "bad" : null }, TABS[state].label),
    outcome !== undefined && ` ${outcome}`,
  );
}

function coverageOf({ lookups, gaps, hasMore, isShortOfMemory, unusedCount }) {
  const onlyKeptCount = [...lookups.values()].filter(({ hasOnlyKeptJobs }) => hasOnlyKeptJobs).length;
  return [
    `Searched ${formatNumberOf(lookups.size - gaps.length, "queue")}${hasMore ? " so far" : ""}.`,
    unusedCount > 0 && `That leaves out ${formatNumberOf(unusedCount, "queue")} to which no job has ever been sent.`,
    hasMore && isShortOfMemory && "The node is short of memory, and searching the other queues takes more.",
    onlyKeptCount > 0 &&
      `In ${formatCount(onlyKeptCount)} of them, a finished job is found only for as long as the queue keeps it, which its settings show.`,
  ].filter(Boolean);
}

function nameList(items, contentOf) {
  const shown = items.slice(0, NAMED_QUEUES_MAX).map((item) => element("li", {}, contentOf(item)));
  const restCount = items.length - shown.length;
  return element("ul", { class: "id-queues" }, shown, restCount > 0 && element("li", {}, `and ${formatCount(restCount)} more`));
}
