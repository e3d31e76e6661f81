/** The panel of a queue's jobs: a tab for each state, a page at a time, a search by reference, and buttons for all jobs of a tab. */
import { confirmByName, openDialog, showToast } from "../../dialogs.js";
import { element, renderWhenChanged, setText } from "../../dom.js";
import { formatCount, formatNumberOf } from "../../format.js";
import { errorMessage } from "../../requests.js";
import { changeAllJobs, findJob, listJobs, purgeQueue, redriveQueue } from "../api.js";
import { makeJobRow } from "../row/job-row.js";
import { waitsForSignal } from "../row/job-wait.js";
import { makeFocusedList } from "./list-focus.js";

const PAGE_JOBS = 25;
const TABS = {
  ready: { label: "Ready", emptyText: "No job waits for a worker." },
  leased: { label: "Leased", emptyText: "No job is running." },
  delayed: { label: "Delayed", emptyText: "No job waits for a delay, a retry or a signal." },
  dead: { label: "Dead", emptyText: "None. A job appears here after its last attempt fails." },
  done: { label: "Finished", emptyText: "None. The latest jobs that succeeded, were cancelled or were duplicates appear here." },
};
const RUN_ALL_TEXT = "They become ready one by one, so keep this page open. Sleeps end now. Jobs that wait for a signal keep waiting.";
const NO_HISTORY = "The queue remembers no finished jobs, because its historyMax is 0.";

/** `refresh` reloads the queue after an action. Returns `{ node, show(queue), find(ref) }`. */
export function makeJobs(name, refresh, signal) {
  let state = null;
  /** The state of the rows, which differs from `state` while a tab loads. */
  let shownState = null;
  let hasHistory = true;
  /** The cursors of the pages up to the one that is shown. */
  let cursors = [""];
  let next;
  /** Rows outlive a reload, so that an open one stays open. */
  let rows = new Map();
  let loading = null;

  const turn = (wanted, pages) => {
    state = wanted;
    cursors = pages;
    search.value = "";
    void load();
  };
  const tabs = new Map(Object.entries(TABS).map(([each, { label }]) => [each, button(label, null, () => turn(each, [""]))]));
  const back = button("Older", null, () => turn(state, cursors.slice(0, -1)));
  const forward = button("Newer", null, () => turn(state, [...cursors, next]));
  const search = element("input", {
    type: "search",
    placeholder: "Find by reference",
    "aria-label": "Find by reference",
    oninput: () => load(),
  });
  const actions = element("div", { class: "acts" });
  const problem = element("p", { class: "form-problem", role: "alert" });
  const list = element("div", { class: "jobs" });
  const empty = element("p", { class: "empty-line" }, "Waiting for the node");
  const node = element(
    "section",
    { class: "panel job-panel", "aria-label": "Jobs" },
    element("nav", { class: "tabs", "aria-label": "States" }, ...tabs.values()),
    element("div", { class: "job-tools" }, search, actions),
    problem,
    list,
    empty,
    element("div", { class: "acts" }, back, forward),
  );
  const showRows = makeFocusedList(node, list, () => tabs.get(state), signal);

  const render = (page, isSearch) => {
    const isLatestFirst = state === "done";
    const emptyText = state === "done" && !hasHistory ? NO_HISTORY : TABS[state].emptyText;
    shownState = state;
    next = page?.next;
    const jobs = page?.messages ?? [];
    rows = new Map(jobs.map(({ ref }) => [ref, rows.get(ref) ?? makeJobRow(name, refresh, signal)]));
    for (const job of jobs) rows.get(job.ref).show(job, isSearch);
    renderWhenChanged(actions, state, () => buttonsForAll(name, state, refresh));
    for (const [each, tab] of tabs) tab.setAttribute("aria-pressed", String(each === state && !isSearch));
    setText(empty, next === undefined ? emptyText : "None in this part of the queue.");
    setText(back, isLatestFirst ? "Newer" : "Older");
    setText(forward, isLatestFirst ? "Older" : "Newer");
    empty.hidden = isSearch || page === undefined || rows.size > 0;
    actions.hidden = isSearch || rows.size === 0;
    back.hidden = isSearch || cursors.length === 1;
    forward.hidden = next === undefined;
    showRows(Array.from(rows.values(), (row) => row.node));
  };
  const load = async () => {
    const ref = search.value.trim();
    const request =
      ref === ""
        ? listJobs(name, { state, cursor: cursors.at(-1), limit: PAGE_JOBS, signal })
        : findJob(name, ref, signal).then((job) => ({ messages: [job] }));
    loading = request;
    const [{ value: page, reason }] = await Promise.allSettled([request]);
    if (loading !== request || signal.aborted) return;
    loading = null;
    setText(problem, page === undefined ? errorMessage(reason) : "");
    if (page?.messages.length === 0 && page.next === undefined && cursors.length > 1) turn(state, [""]);
    else if (page !== undefined || ref !== "" || state !== shownState) render(page, ref !== "");
  };
  const show = (queue) => {
    state ??= ["dead", "leased", "ready", "delayed"].find((each) => queue[each] > 0) ?? "ready";
    hasHistory = queue.historyMax !== 0;
    for (const [each, tab] of tabs) if (each !== "done") setText(tab, `${TABS[each].label} (${formatCount(queue[each])})`);
    if (loading === null) void load();
  };
  const find = (ref) => {
    search.value = ref;
    search.focus();
    void load();
  };
  return { node, show, find };
}

function button(label, kind, onclick) {
  return element("button", { type: "button", class: kind, onclick }, label);
}

function buttonsForAll(name, state, refresh) {
  if (state === "done") return [];
  const noun = state === "dead" ? "dead letter" : `${state} job`;
  const submitting = (done, act) => async () => {
    showToast(`${done} ${formatNumberOf(await act(), noun)}`);
    await refresh();
  };
  const repeat = (verb, text, submit) =>
    button(`${verb} all`, "primary", () =>
      openDialog({ title: `${verb} all ${noun}s`, content: element("p", {}, text), submitLabel: verb, submit }),
    );
  const remove = (verb, consequence, submit) =>
    button(`${verb} all`, "danger", () =>
      confirmByName({ title: `${verb} all ${noun}s`, name, noun: "queue", consequence, submitLabel: `${verb} permanently`, submit }),
    );
  if (state === "dead") {
    const redrive = submitting("Redrove", () => redriveQueue(name));
    const discard = submitting("Discarded", () => purgeQueue(name, true));
    return [
      repeat("Redrive", "Each is delivered again, with fresh attempts. Fix the cause of the errors first.", redrive),
      remove("Discard", "They can then no longer be redriven.", discard),
    ];
  }
  const run = async () => {
    showToast(await runAll(name));
    await refresh();
  };
  const cancel = submitting("Cancelled", () => changeAllJobs(name, state, "cancel"));
  return [
    ...(state === "delayed" ? [repeat("Run", RUN_ALL_TEXT, run)] : []),
    remove("Cancel", "They are cancelled one by one, so keep this page open. Purge empties a large queue faster.", cancel),
  ];
}

/** Leaves the jobs that wait for a signal, because a retry would time out their waits. Returns what to tell the user. */
async function runAll(name) {
  let waitingCount = 0;
  const count = await changeAllJobs(name, "delayed", "retry", (job) => {
    if (waitsForSignal(job)) waitingCount += 1;
    return !waitsForSignal(job);
  });
  const done = `Ended the wait of ${formatNumberOf(count, "delayed job")}`;
  return waitingCount === 0 ? done : `${done}, and left ${formatNumberOf(waitingCount, "job")} waiting for a signal`;
}
