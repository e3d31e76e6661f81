/** Decides which jobs the bulk buttons act on, and which safeguards apply to them. Pure. */
import { listFilterOf } from "../search/query.js";

const ORDER_REMEDY = "To keep the order, redrive all letters, or search for one key and redrive all of its letters.";

const keyOf = (job) => job.key ?? job.key_b64;

/**
 * Takes a view's content. Returns null for no jobs, `{ state, count, isProtected }` for a whole tab, or
 * `{ state, matches, isProtected, isRunning, isPartial, orderWarning() }` for a search or a group. Protected jobs must not be removed.
 */
export function selectionOf({ jobs, matches, search }, state, route, queue) {
  if (jobs.length === 0) return null;
  const isWholeTab = route.search === "" && route.error === "";
  if (isWholeTab) return state === "done" ? null : { state, count: queue[state], isProtected: queue.protected };
  return {
    state,
    matches,
    isProtected: queue.protected && matches.length >= queue[state],
    isRunning: search.isRunning,
    isPartial: !search.scan.isDone,
    orderWarning: () => (state === "dead" && queue.ordered ? describeReordering(matches, search, route.search) : null),
  };
}

/** Returns null if a redrive of the matches keeps the order of each key. */
function describeReordering(matches, { jobs, scan }, query) {
  const chosen = new Set(matches.filter((letter) => keyOf(letter) !== undefined));
  if (chosen.size === 0) return null;
  const keysLeftBehind = new Set();
  for (const letter of jobs.toReversed()) {
    if (!chosen.has(letter)) keysLeftBehind.add(keyOf(letter));
    else if (keysLeftBehind.has(keyOf(letter))) return `Some of these jobs would run before older letters of their keys. ${ORDER_REMEDY}`;
  }
  const hasUnreadOlder = !scan.isDone;
  const findsWholeKeys = Object.keys(listFilterOf(query, "dead")).every((name) => name === "key");
  const hasSkippedSome = !findsWholeKeys && jobs.length < scan.scanned;
  return hasUnreadOlder || hasSkippedSome ? `These jobs may run before older letters of their keys. ${ORDER_REMEDY}` : null;
}
