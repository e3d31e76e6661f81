/** The view of a search's matches, a page at a time, and the bar with its progress. */
import { element, ignoringRepeats, setText } from "../../dom.js";
import { formatCount, formatMoment, formatNumberOf } from "../../format.js";
import { PAGE_JOBS } from "./list-view.js";

const OMISSION_LABELS = {
  not_json: "not JSON",
  too_large: "too large",
  payload: "a payload, or a body that was not kept",
  framed: "binary",
  unreadable_field: "a field of another type",
  unreadable_value: "a field of another type",
};

/** Returns a view, as `jobs.js` describes it. A filter looks for all its matches. The plain list of finished jobs reads only what it shows. */
export function openSearchView({ search, isFiltered, render, signal }) {
  let first = 0;
  const run = () => void search.run(isFiltered ? {} : { matches: first + PAGE_JOBS + 1 });
  const start = () => {
    if (!search.isStopped) run();
  };
  const turn = (wanted) => {
    first = wanted;
    start();
    render();
  };
  const content = () => {
    const { jobs, error } = search;
    const { isNewestFirst } = search.scan;
    if (first >= jobs.length) first = 0;
    return {
      jobs: jobs.slice(first, first + PAGE_JOBS),
      // The letters of a key must be redriven in the order in which they died.
      matches: isNewestFirst ? jobs.toReversed() : jobs,
      isNewestFirst,
      error,
      isLoading: !search.scan.isDone,
      back: first > 0 ? () => turn(first - PAGE_JOBS) : null,
      forward: first + PAGE_JOBS < jobs.length ? () => turn(first + PAGE_JOBS) : null,
      search,
      resume: run,
    };
  };
  signal.addEventListener("abort", () => search.pause());
  return { start, content };
}

/** Returns `{ node, show(content, isFiltered) }`. It is hidden unless the content has a search. */
export function makeSearchBar(restart) {
  const bar = element("progress", { "aria-label": "Progress of the search" });
  const status = element("p", { class: "list-status", role: "status" });
  const unread = element("p", { class: "job-unread" });
  const toggle = element("button", { type: "button" });
  const again = element("button", { type: "button", onclick: ignoringRepeats(restart) });
  const node = element("div", { class: "job-search-bar", hidden: true }, status, bar, toggle, again, unread);
  const show = ({ search, resume, forward }, isFiltered) => {
    node.hidden = search === undefined;
    if (search === undefined) return;
    const { scan, isRunning, isFull } = search;
    const isComplete = scan.isDone || (!isFiltered && !isRunning && forward !== null);
    setText(status, isComplete ? describeResult(search, isFiltered) : describeProgress(search));
    setText(unread, describeOmissions(scan.omissions));
    setText(toggle, isRunning ? "Stop" : "Continue");
    setText(again, isFiltered ? "Search again" : "Refresh");
    if (scan.total === null) bar.removeAttribute("value");
    else bar.value = scan.scanned / Math.max(1, scan.total);
    bar.hidden = !isRunning;
    toggle.hidden = isComplete || isFull;
    toggle.onclick = ignoringRepeats(isRunning ? () => search.stop() : resume);
    again.hidden = isRunning;
  };
  return { node, show };
}

function describeResult({ jobs, scan, startedAtMs }, isFiltered) {
  const what = isFiltered ? `${formatCount(jobs.length)} matching in ${formatNumberOf(scan.scanned, "job")}` : "Latest first";
  return `${what}, as of ${formatMoment(startedAtMs, Date.now())}`;
}

function describeProgress({ jobs, scan, isRunning, isFull }) {
  const state = isRunning ? "Searching" : "Stopped";
  if (scan.scanned === 0) return state;
  const all = formatNumberOf(Math.max(scan.total, scan.scanned), "job");
  const scope = scan.total === null ? all : `${formatCount(scan.scanned)} of ${all}`;
  const progress = `${state}: ${formatCount(jobs.length)} matching in ${scope}`;
  return isFull ? `${progress}. The page holds no more, so narrow the search.` : progress;
}

function describeOmissions(omissions) {
  if (omissions.length === 0) return "";
  const count = omissions.reduce((sum, omission) => sum + omission.count, 0);
  const reasons = new Set(omissions.map(({ reason }) => OMISSION_LABELS[reason] ?? reason.replaceAll("_", " ")));
  return `${formatNumberOf(count, "record")} could not be read (${[...reasons].join(", ")}).`;
}
