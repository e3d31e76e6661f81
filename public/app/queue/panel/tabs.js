/** The tabs of the jobs' states. During a search, each says how many of its jobs match. */
import { element, setText } from "../../dom.js";
import { formatCount } from "../../format.js";
import { queueHref } from "../../routes.js";
import { problemOf } from "../search/query.js";

export const TABS = {
  ready: { tab: "ready", label: "Ready", emptyText: "No job waits for a worker." },
  leased: { tab: "leased", label: "Leased", emptyText: "No job is running." },
  delayed: { tab: "delayed", label: "Delayed", emptyText: "No job waits for a delay, a retry, a signal or its children." },
  dead: { tab: "dead", label: "Dead", emptyText: "None. A job appears here after its last attempt fails." },
  done: {
    tab: "finished",
    label: "Finished",
    emptyText: "None. The latest jobs that succeeded, were cancelled, were taken as messages or were duplicates appear here.",
  },
};

/** Returns the state that a URL's `tab` names, or undefined. */
export function stateOfTab(tab) {
  return Object.keys(TABS).find((state) => TABS[state].tab === tab);
}

/** Returns `{ node, linkOf(state), show(shownState, queue, searches) }`. */
export function makeTabs(name) {
  const links = new Map(
    Object.entries(TABS).map(([state, { tab, label }]) => [
      state,
      element("a", { href: queueHref(name, { tab }) }, label, " ", element("span")),
    ]),
  );
  const show = (shownState, queue, searches) => {
    const { query } = searches;
    const isSearched = query !== "" && problemOf(query) === null;
    for (const [state, link] of links) {
      const { tab } = TABS[state];
      const search = searches.get(state);
      const counts = [isSearched && countMatches(search), state !== "done" && formatCount(queue[state])].filter(Boolean);
      setText(link.lastChild, counts.length === 0 ? "" : `(${counts.join(" of ")})`);
      link.setAttribute("href", queueHref(name, { tab, search: query }));
      link.toggleAttribute("data-matches", query !== "" && search?.jobs.length > 0);
      link.ariaCurrent = state === shownState ? "page" : null;
    }
  };
  return { node: element("nav", { class: "tabs", "aria-label": "States" }, ...links.values()), linkOf: (state) => links.get(state), show };
}

function countMatches(search) {
  if (search?.scan.isDone) return formatCount(search.jobs.length);
  return search?.jobs.length > 0 ? `${formatCount(search.jobs.length)}+` : "?";
}
