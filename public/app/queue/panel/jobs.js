/**
 * The panel of a queue's jobs. The URL chooses its *view*: a tab's list, the matches of a search, or the letters with one error.
 *
 * A view has `start()`, `content()` and, if it follows the queue, `poll()`. It calls `render` when its content changes. The content is
 * `{ jobs, error, isLoading, back, forward }`, where the last two turn the page or are null. With a search, it also has `search`, `resume`
 * and the `matches` for the bulk buttons. `isNewestFirst` says in which direction the pages turn.
 */
import { element, renderWhenChanged, setText } from "../../dom.js";
import { formatNumberOf } from "../../format.js";
import { errorMessage, isDenied } from "../../requests.js";
import { queueHref } from "../../routes.js";
import { lookUpId } from "../api.js";
import { makeGroupList, surveyErrors } from "../errors/group-list.js";
import { openGroupView } from "../errors/group-view.js";
import { parseRef } from "../refs.js";
import { FOLLOWED_JOBS_MAX, FollowUp } from "../search/follow-up.js";
import { KeptScan } from "../search/kept-scan.js";
import { adviceWithoutMatches, problemOf } from "../search/query.js";
import { onlyIdOf } from "../search/query-parser.js";
import { TabSearches } from "../search/tab-searches.js";
import { makeBulkActions } from "./bulk-actions.js";
import { offerNodes } from "./finished-offer.js";
import { makeJobRow, makeJobTable } from "./job-row.js";
import { makeFocusedList } from "./list-focus.js";
import { openListView } from "./list-view.js";
import { makeSearchBox } from "./search-box.js";
import { makeSearchBar, openSearchView } from "./search-view.js";
import { selectionOf } from "./selection.js";
import { makeTabs, stateOfTab, TABS } from "./tabs.js";
import { Visibility } from "./visibility.js";

/** While jobs keep failing, a count on every poll would read megabytes each time, and move the groups under the pointer. */
const SURVEY_INTERVAL_MS = 15_000;

/** For a search of finished jobs, if the queue has only its history, which has nothing that a filter could match. */
const NO_VIEW = { start: () => {}, content: () => ({ jobs: [], error: null, isLoading: false, back: null, forward: null }) };

/**
 * `refresh` reloads the queue after an action. Returns `{ node, show(queue), follow(route), leave(), noteChange(jobs), noteErasure(),
 * focusJob(route) }`. From `leave` to the next `follow`, the panel keeps its view and pauses its searches. It loads nothing before its first
 * `follow` and `show`.
 */
export function makeJobs(name, { refresh, navigate, signal }) {
  let route = null;
  /** Whether the view's search has been dropped, after a change on a job's page. */
  let isDropped = false;
  let queue = null;
  /** The tab for a URL that names none. It is chosen once, so that it stays while the counts change. */
  let defaultState = null;
  let isStreamDenied = false;
  let searches = null;
  /** The count of the errors, while the tab of dead letters has no search. */
  let survey = null;
  /** The queue's description when that count began. */
  let surveyed = null;
  let nextSurveyAtMs = 0;
  /** By search or count, once the user has acted on its jobs. */
  const followUps = new WeakMap();
  let view = NO_VIEW;
  let viewAbort = new AbortController();
  /** Rows outlive a reload, so that their links and buttons keep the focus. */
  let rows = new Map();
  const visibility = new Visibility();

  const currentState = () => stateOfTab(route.tab) ?? defaultState;
  const currentStream = () => (isStreamDenied ? null : (queue.finishedJobs ?? null));
  const hasKeptJobs = () => queue.keepFinishedMs > 0;
  /** Whether the finished jobs are still where the searches look for them. */
  const areSearchesCurrent = () => searches !== null && currentStream() === searches.stream && hasKeptJobs() === searches.hasKeptJobs;
  const isDeadTab = () => currentState() === "dead";
  const dropSurvey = () => {
    survey?.stop();
    survey = null;
  };
  /** A count that took one request follows the queue. The letters of a chosen error stay the same, as the matches of a search do. */
  const updateSurvey = () => {
    if (!isDeadTab() || route.search !== "") return dropSurvey();
    if (survey !== null) {
      // Letters that are redriven and die again leave the number of letters as it was.
      const isOutdated = surveyed.dead !== queue.dead || surveyed.failed !== queue.failed;
      const isEmptied = queue.dead === 0 || (survey.jobs.length === 0 && survey.scan.scanned > 0);
      const mayRepeat = !survey.isRunning && route.error === "" && (survey.scan.pageCount === 1 || isEmptied);
      const isDue = Date.now() >= nextSurveyAtMs || isEmptied || survey.jobs.length === 0;
      if (!isOutdated || !mayRepeat || !isDue) return;
    }
    surveyed = queue;
    nextSurveyAtMs = Date.now() + SURVEY_INTERVAL_MS;
    survey = surveyErrors(name, queue.dead, render, visibility);
  };
  const restart = () => {
    dropSurvey();
    searches?.clear();
    openView();
  };
  const onSearch = (text) => {
    if (parseRef(text) !== null) navigate(queueHref(name, { job: text }));
    else if (text === route.search) restart();
    else navigate(queueHref(name, { tab: TABS[currentState()]?.tab, search: text }));
  };
  /** The search starts at once, and reports any trouble. If the text is a job's id, that job's page follows. */
  const onSubmit = async (text) => {
    onSearch(text);
    if (text === "" || parseRef(text) !== null) return;
    const searchSignal = viewAbort.signal;
    // Without a stream, a lookup of `id:order-7` knows more endings than a search does, such as that of a discarded letter.
    const id = (currentState() === "done" && currentStream() === null ? onlyIdOf(text) : null) ?? text;
    const { ref } = await lookUpId(name, id, searchSignal).catch(() => ({ ref: null }));
    if (ref !== null && !searchSignal.aborted && !visibility.isHidden) navigate(queueHref(name, { job: ref }));
  };
  /** The search or the count of errors that the tab shows. Finished jobs stay where they are, so their search does not count. */
  const shownSearch = () => (currentState() === "done" ? null : (searches.get(currentState()) ?? survey));
  const followUpOf = (search) => {
    if (search === null) return null;
    const options = { name, state: search === survey ? "dead" : currentState(), dependsOnErrors: search !== survey };
    if (!followUps.has(search)) followUps.set(search, new FollowUp(search, options));
    return followUps.get(search);
  };
  /** The jobs may be in any tab by now, so the matches of the others are out of date. No jobs stands for all of the tab. */
  const onChanged = async (jobs) => {
    const isFew = jobs.length > 0 && jobs.length <= FOLLOWED_JOBS_MAX;
    nextSurveyAtMs = 0;
    searches.clear(currentState());
    if (isFew) await followUpOf(shownSearch())?.follow(jobs);
    await refresh();
    if (isFew || shownSearch() === null || signal.aborted) return;
    restart();
    followUpOf(shownSearch())?.watch(queue);
  };
  /** A job's page has acted on these jobs, which may have been in any tab. The user may be back in the list by now. */
  const noteChange = (jobs) => {
    if (searches === null) return;
    isDropped = searches.covers(currentState());
    searches.clear();
    nextSurveyAtMs = 0;
    void followUpOf(survey)?.follow(jobs);
    if (isDropped && !visibility.isHidden) openView();
  };
  /** Any tab may show erased jobs. */
  const noteErasure = () => {
    if (searches === null) return;
    dropSurvey();
    searches.clear();
    isDropped = true;
    if (!visibility.isHidden) openView();
  };

  const tabs = makeTabs(name);
  const searchBox = makeSearchBox(onSearch, onSubmit);
  const searchBar = makeSearchBar(restart);
  const groupList = makeGroupList(name, restart);
  const bulkActions = makeBulkActions(name, onChanged, visibility);
  const offer = element("div", { class: "job-offer", hidden: true });
  const problem = element("p", { class: "form-problem", role: "alert" });
  const list = element("tbody");
  const table = makeJobTable(list);
  const empty = element("p", { class: "empty-line" }, "Waiting for the node");
  const back = element("button", { type: "button", hidden: true });
  const forward = element("button", { type: "button", hidden: true });
  const tools = element("div", { class: "job-tools" }, searchBox.node, bulkActions.node);
  const parts = [
    tabs.node,
    tools,
    problem,
    offer,
    searchBar.node,
    groupList.node,
    table,
    empty,
    element("div", { class: "acts job-paging" }, back, forward),
  ];
  const node = element("section", { class: "panel job-panel", "aria-label": "Jobs" }, parts);
  const showRows = makeFocusedList(node, list, () => tabs.linkOf(currentState()), signal);

  const render = () => {
    if (signal.aborted) return;
    const content = view.content();
    const state = currentState();
    if (state === "done" && searches.stream !== null && isDenied(content.search?.error)) {
      isStreamDenied = true;
      return openView();
    }
    tabs.show(state, queue, searches);
    bulkActions.show(selectionOf(content, state, route, queue), queue);
    // The search box shows the error of a query that cannot match.
    const isQueryInvalid = problemOf(route.search) !== null;
    const error = content.error ?? followUps.get(shownSearch())?.error ?? null;
    // A search that the node has refused cannot be continued.
    const isRefused = content.search?.error?.status === 400;
    searchBar.show(content.search === survey || isQueryInvalid || isRefused ? {} : content, route.search !== "");
    groupList.show(isDeadTab() ? (content.search ?? survey) : null, route);
    offer.hidden = state !== "done" || searches.stream !== null;
    renderWhenChanged(offer, [queue.source, queue.finishedJobs, queue.keepFinishedMs], () => offerNodes(name, queue, refresh));
    setText(problem, error === null ? "" : errorMessage(error));
    empty.hidden = content.isLoading || content.jobs.length > 0 || isQueryInvalid;
    setText(empty, empty.hidden ? "" : emptyTextOf(content, state, route, queue));
    const isNewestFirst = state === "done" || content.isNewestFirst;
    showPageButton(back, isNewestFirst ? "Newer" : "Older", content.back);
    showPageButton(forward, isNewestFirst ? "Older" : "Newer", content.forward);
    table.hidden = content.jobs.length === 0;
    const keyOf = (job) => job.position ?? job.ref;
    const rowOf = (job) => rows.get(keyOf(job)) ?? makeJobRow(name, onChanged, visibility);
    rows = new Map(content.jobs.map((job) => [keyOf(job), rowOf(job)]));
    for (const job of content.jobs) rows.get(keyOf(job)).show(job, queue);
    showRows(Array.from(rows.values(), (row) => row.node));
  };

  const makeView = () => {
    const state = currentState();
    const common = { name, render, signal: viewAbort.signal };
    const isFiltered = route.search !== "";
    const search = searches.covers(state) ? searches.open(state, queue) : null;
    if (route.error !== "") return openGroupView({ ...common, search: search ?? survey, pattern: route.error, isFiltered });
    if (search !== null) return openSearchView({ ...common, search, isFiltered });
    return route.search === "" ? openListView({ ...common, state, hasKeptJobs: hasKeptJobs() }) : NO_VIEW;
  };
  const openView = () => {
    if (queue === null) return;
    viewAbort.abort();
    viewAbort = new AbortController();
    const query = route.search;
    // The plain list of finished jobs is cheap, and should be up to date when it is opened.
    if (query === "" || query !== searches?.query || !areSearchesCurrent()) {
      searches?.clear();
      searches = new TabSearches({ name, query, stream: currentStream(), hasKeptJobs: hasKeptJobs(), onChange: render, visibility });
    }
    rows = new Map();
    updateSurvey();
    view = makeView();
    // The job that was changed on its own page may still be on its way back to this tab.
    if (isDropped) followUpOf(shownSearch())?.watch(queue);
    isDropped = false;
    void view.start();
    void searches.preview(queue);
    render();
  };

  const show = (current) => {
    if (current.finishedJobs !== queue?.finishedJobs) isStreamDenied = false;
    queue = current;
    defaultState ??= ["dead", "leased", "ready", "delayed"].find((state) => queue[state] > 0) ?? "ready";
    if (!areSearchesCurrent()) return openView();
    updateSurvey();
    render();
    view.poll?.();
    void followUps.get(shownSearch())?.poll(queue);
  };
  const follow = (wanted) => {
    const isSameView = JSON.stringify(wanted) === JSON.stringify(route);
    route = wanted;
    visibility.show();
    searchBox.show(route.search);
    if (!isSameView || isDropped) openView();
  };
  const leave = () => visibility.hide();
  /** Takes the route of a job's page. Returns false if no row links to it. */
  const focusJob = ({ job, died }) => {
    const link = list.querySelector(`a[href="${CSS.escape(queueHref(name, { job, died }))}"]`);
    link?.focus();
    return link !== null;
  };
  signal.addEventListener("abort", () => {
    leave();
    viewAbort.abort();
    dropSurvey();
    searches?.clear();
  });
  return { node, show, follow, leave, noteChange, noteErasure, focusJob };
}

function showPageButton(button, label, turn) {
  setText(button, label);
  button.hidden = turn === null;
  button.onclick = turn;
}

/** A redrive has not worked until its jobs have run. */
function describeEmptyGroup({ ready, leased, delayed }) {
  const fact = "None of the letters that were looked at has this error now.";
  const unfinished = ready + leased + delayed;
  if (unfinished === 0) return fact;
  return `${fact} The queue still has ${formatNumberOf(unfinished, "unfinished job")}, and a redriven job may die again.`;
}

function emptyTextOf({ search, forward }, state, route, queue) {
  const { historyMax, finishedJobs, keepFinishedMs } = queue;
  if (route.error !== "") return describeEmptyGroup(queue);
  if (route.search !== "" && search === undefined) {
    return "Only a reference, or the id of a job that has just ended, can find a finished job here. Search then opens its page.";
  }
  const searched = search?.scan instanceof KeptScan ? "kept job" : "job in this tab";
  if (route.search !== "") return `No ${searched} matches. ${adviceWithoutMatches(route.search)}`.trim();
  if (search !== undefined) return `None. ${finishedJobs} has no job of this queue yet.`;
  if (forward !== null) return "None in this part of the queue.";
  return state === "done" && historyMax === 0 && keepFinishedMs === 0
    ? "The queue lists no finished jobs, because its history is turned off."
    : TABS[state].emptyText;
}
