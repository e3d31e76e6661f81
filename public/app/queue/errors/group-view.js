/** The view of the dead letters with one error. A count of errors has no bodies, so this looks up the letters of the page that is shown. */
import { mapLimited } from "../../map-limited.js";
import { waitingOutLimits } from "../../requests.js";
import { findJob } from "../api.js";
import { PAGE_JOBS } from "../panel/list-view.js";
import { hasPattern } from "./groups.js";

/** Returns a view, as `panel/jobs.js` describes it. `search` is a count of errors or, with `isFiltered`, the user's search. */
export function openGroupView({ name, search, pattern, isFiltered, render, signal }) {
  let first = 0;
  let error = null;
  let isLoading = false;
  /** The whole job for each brief letter of the page, by its death, so that it outlasts a repeat of the count. */
  const lookups = new Map();
  const deathOf = ({ ref, deadAt }) => `${ref} ${deadAt}`;

  const lookUp = async (letter) => {
    try {
      const job = await waitingOutLimits(() => findJob(name, letter.ref, signal));
      if (job.state === "dead" && job.deadAt === letter.deadAt) lookups.set(deathOf(letter), job);
      else lookups.set(deathOf(letter), { ...letter, hasMovedOn: true });
    } catch (failure) {
      error = failure;
    }
  };
  const load = async (page) => {
    const missing = page.filter((letter) => letter.isBrief && !lookups.has(deathOf(letter)));
    if (missing.length === 0 || isLoading || error !== null) return;
    const shown = page.map(deathOf);
    for (const death of lookups.keys()) if (!shown.includes(death)) lookups.delete(death);
    isLoading = true;
    await mapLimited(missing, lookUp);
    isLoading = false;
    if (!signal.aborted) render();
  };
  const turn = (wanted) => {
    first = wanted;
    render();
  };
  const resume = () => void search.run();
  const content = () => {
    const found = search.jobs.filter((letter) => hasPattern(letter, pattern));
    if (first >= found.length) first = 0;
    const page = found.slice(first, first + PAGE_JOBS);
    void load(page);
    return {
      jobs: page.map((letter) => lookups.get(deathOf(letter)) ?? letter),
      // The letters of a key must be redriven in the order in which they died.
      matches: found.toReversed(),
      isNewestFirst: true,
      error: error ?? search.error,
      isLoading: search.isRunning,
      back: first > 0 ? () => turn(first - PAGE_JOBS) : null,
      forward: first + PAGE_JOBS < found.length ? () => turn(first + PAGE_JOBS) : null,
      search,
      resume,
    };
  };
  const start = () => {
    if (isFiltered && !search.isStopped) resume();
  };
  const poll = () => {
    if (error === null) return;
    error = null;
    content();
  };
  if (isFiltered) signal.addEventListener("abort", () => search.pause());
  return { start, poll, content };
}
