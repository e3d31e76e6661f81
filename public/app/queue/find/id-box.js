/** The box above the list of queues that finds a job's id in any of them. The id is in the route, and its results replace the list. */
import { element, ignoringRepeats, renderWhenChanged, setText, textInput } from "../../dom.js";
import { queuesHref } from "../../routes.js";
import { typedText } from "../../typed-values.js";
import { onlyIdOf } from "../search/query-parser.js";
import { hrefOfMatch, isComplete, resultNodes } from "./id-results.js";
import { IdSearch } from "./id-search.js";

export function makeIdBox({ feed, signal, navigate }) {
  let route = null;
  let search = null;
  /** Only a search that the user has just sent opens its match. Otherwise Back could never leave that page. */
  let isSubmitted = false;
  const input = textInput("order-7");
  input.id = "job-id";
  const onsubmit = (event) => {
    event.preventDefault();
    isSubmitted = true;
    navigate(queuesHref({ ...filterOf(route), id: typedId(input) }));
  };
  const label = element("label", { for: input.id }, "Job id");
  const form = element(
    "form",
    { class: "search-row", onsubmit },
    label,
    input,
    element("button", { type: "submit" }, "Find in all queues"),
  );
  const content = element("div", { class: "panel-column" });
  const onclick = ignoringRepeats(() => (search.isRunning ? search.stop() : void search.run()));
  const button = element("button", { type: "button", onclick });
  const back = element("a", {}, "Back to the list");
  const results = element("section", { class: "panel id-results", "aria-label": "Jobs with this id", hidden: true }, content);
  results.append(element("div", { class: "id-actions" }, button, back));

  const render = () => {
    if (search === null) return;
    const { matches, gaps, lookups, hasMore, isRunning, error } = search;
    const key = [route, matches, gaps, lookups.size, hasMore, isRunning, error?.message];
    renderWhenChanged(content, key, () => resultNodes(search, limitsOf(route, feed)));
    button.hidden = !hasMore;
    if (isRunning) setText(button, "Stop");
    else setText(button, error === null ? "Search the other queues" : "Try again");
  };
  const start = async (opensMatch) => {
    const started = new IdSearch(route.id, filterOf(route), render);
    search = started;
    await started.run();
    const isOnlyMatch = started.matches.length === 1 && isComplete(started);
    if (opensMatch && isOnlyMatch && search === started && !signal.aborted) navigate(hrefOfMatch(started.matches[0]));
  };
  const update = (wanted) => {
    // One step in the history reports the route twice.
    const isRepeat = !isSubmitted && JSON.stringify(wanted) === JSON.stringify(route);
    if (isRepeat) return;
    if (wanted.id !== route?.id && wanted.id !== typedId(input)) input.value = textFor(wanted.id);
    route = wanted;
    search?.stop();
    search = null;
    results.hidden = route.id === "";
    back.setAttribute("href", queuesHref(filterOf(route)));
    if (route.id !== "") void start(isSubmitted);
    isSubmitted = false;
  };
  signal.addEventListener("abort", () => search?.stop());
  return { form, results, update };
}

/** Also takes `id:order-7`, as the search of a queue does. An id that really begins like that goes in double quotes. */
function typedId({ value }) {
  return onlyIdOf(value.trim()) ?? typedText({ value: value.replace(/^\s*id:/i, "") });
}

function textFor(id) {
  return typedId({ value: id }) === id ? id : `"${id}"`;
}

function filterOf({ prefix, search }) {
  return { prefix, search };
}

function limitsOf({ prefix, search }, feed) {
  return [
    prefix !== "" && `Only queues that begin with "${prefix}" are included.`,
    search !== "" && `Only queues whose names contain "${search}" are included.`,
    feed.isLimited && "Queues that your token does not cover are left out.",
  ].filter(Boolean);
}
