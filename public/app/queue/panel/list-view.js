/** The view of a tab without a search: one page of the queue's own list, which each poll loads again. */
import { listJobs } from "../api.js";
import { listFinishedJobs } from "./finished-list.js";

export const PAGE_JOBS = 25;

/** Returns a view, as `jobs.js` describes it. `hasKeptJobs` says whether the queue keeps finished jobs. */
export function openListView({ name, state, hasKeptJobs, render, signal }) {
  /** The cursors of the pages up to the one that is shown. */
  let cursors = [""];
  let page = null;
  let error = null;
  let loading = null;

  const turn = (wanted) => {
    cursors = wanted;
    void load();
  };
  const load = async () => {
    const order = state === "dead" ? "newest" : undefined;
    const list = state === "done" && hasKeptJobs ? listFinishedJobs : listJobs;
    const request = list(name, { state, order, cursor: cursors.at(-1), limit: PAGE_JOBS, signal });
    loading = request;
    const [{ value, reason = null }] = await Promise.allSettled([request]);
    if (loading !== request || signal.aborted) return;
    loading = null;
    if (value?.messages.length === 0 && value.next === undefined && cursors.length > 1) return turn([""]);
    page = value ?? page;
    error = reason ?? value.error ?? null;
    render();
  };
  const content = () => {
    const shown = cursors;
    const next = page?.next;
    return {
      jobs: page?.messages ?? [],
      isNewestFirst: page?.order === "newest",
      error,
      isLoading: page === null,
      back: shown.length > 1 ? () => turn(shown.slice(0, -1)) : null,
      forward: next === undefined ? null : () => turn([...shown, next]),
    };
  };
  const poll = () => {
    if (loading === null) void load();
  };
  return { start: load, poll, content };
}
