/** The list of errors in the tab of dead letters. It groups the matches of the search, or without one, the newest letters. */
import { element, ignoringRepeats, renderWhenChanged, setText } from "../../dom.js";
import { formatCount, formatMoment, formatNumberOf } from "../../format.js";
import { errorMessage } from "../../requests.js";
import { queueHref } from "../../routes.js";
import { JobSearch } from "../search/job-search.js";
import { ErrorScan } from "./error-scan.js";
import { describeGroup, groupByError, hasPattern } from "./groups.js";

/** A page has up to 1,000 letters, for which the node reads up to about 4 MiB. */
const FIRST_PAGES = 10;
const FURTHER_PAGES = 100;
const FIRST_GROUPS = 6;
const FURTHER_GROUPS = 50;

/** Returns a search that has the errors of the newest letters. It starts in a moment, so that the caller can store it first. */
export function surveyErrors(queue, total, onChange, visibility) {
  const search = new JobSearch(new ErrorScan({ queue, total }), onChange, visibility);
  queueMicrotask(() => search.isStopped || search.run({ steps: FIRST_PAGES }));
  return search;
}

/** `restart` drops the search and begins another. Returns `{ node, show(search, route) }`. It is hidden while the search is null. */
export function makeGroupList(name, restart) {
  const list = element("ul");
  const status = element("p", { class: "list-status", role: "status" });
  const all = element("a", {}, "All errors");
  const more = element("button", { type: "button" });
  const further = element("button", { type: "button" });
  const refresh = element("button", { type: "button", onclick: ignoringRepeats(restart) }, "Count again");
  const foot = element("div", { class: "job-search-bar" }, all, more, status, further, refresh);
  const node = element("section", { class: "error-groups", "aria-label": "Errors", hidden: true }, list, foot);
  let grouped = { letters: null, groups: [] };
  let groupsMax = FIRST_GROUPS;

  const show = (search, route) => {
    node.hidden = search === null;
    if (search === null) return;
    const { jobs, scan, isRunning, isFull } = search;
    // The earlier groups stay until a new count has its first page, so that the rows below do not jump.
    const isStarting = scan.pageCount === 0 && search.error === null;
    if (grouped.letters !== jobs && !isStarting) grouped = { letters: jobs, groups: groupByError(jobs) };
    const { groups } = grouped;
    const isChosen = route.error !== "";
    const shown = isChosen ? chosenOf(grouped.letters ?? [], route.error) : firstOf(groups, groupsMax);
    const hrefOf = (error) => queueHref(name, { tab: "dead", search: route.search, error });
    renderWhenChanged(list, [shown, route], () => shown.map((group) => groupItem(group, hrefOf(group.pattern), isChosen)));
    node.hidden = groups.length === 0 && !isChosen && (scan.isDone || isStarting || route.search !== "");
    all.hidden = !isChosen;
    all.setAttribute("href", hrefOf(""));
    more.hidden = isChosen || shown.length === groups.length;
    setText(more, formatNumberOf(groups.length - shown.length, "more error"));
    more.onclick = () => {
      groupsMax += FURTHER_GROUPS;
      show(search, route);
    };

    // A search has a bar of its own.
    const isSurvey = route.search === "";
    setText(status, isSurvey ? describeSurvey(search) : "");
    refresh.hidden = !isSurvey || isRunning;
    further.hidden = !isSurvey || scan.isDone || isFull;
    setText(further, isRunning ? "Stop counting" : "Count more");
    further.onclick = ignoringRepeats(isRunning ? () => search.stop() : () => search.run({ steps: FURTHER_PAGES }));
  };
  return { node, show };
}

/** The letters may be grouped in another way by now, so the list need not have this pattern. Returns no group if no letter has it. */
function chosenOf(letters, pattern) {
  const members = letters.filter((letter) => hasPattern(letter, pattern));
  return members.length === 0 ? [] : [describeGroup(pattern, members)];
}

/** Half of the places go to the largest groups, so that a few stray errors do not hide the cause of most deaths. */
function firstOf(groups, countMax) {
  const largest = groups.toSorted((left, right) => right.count - left.count).slice(0, countMax / 2);
  const latest = groups.filter((group) => !largest.includes(group)).slice(0, countMax - largest.length);
  const shown = new Set([...largest, ...latest]);
  return groups.filter((group) => shown.has(group));
}

function groupItem({ line, count, latestAt, isUniform }, href, isChosen) {
  const link = element(
    "a",
    { href, title: line, "aria-current": isChosen && "true" },
    element("strong", {}, formatCount(count)),
    element("span", { class: "error-line" }, line),
    element("span", { class: "hint" }, !isUniform && "and similar · ", `latest ${formatMoment(latestAt, Date.now())}`),
  );
  return element("li", {}, link);
}

function describeSurvey({ scan, error, startedAtMs }) {
  const { isDone, scanned, total } = scan;
  const part = `the newest ${formatCount(scanned)} of ${formatNumberOf(Math.max(total, scanned), "dead letter")}`;
  const scope = `Looked at ${isDone ? formatNumberOf(scanned, "dead letter") : part}, as of ${formatMoment(startedAtMs, Date.now())}`;
  return error === null ? scope : `${scope}. The count failed: ${errorMessage(error)}`;
}
