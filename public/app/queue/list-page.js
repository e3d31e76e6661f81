/** The list of work queues, one page at a time, with the counts of each, and the box that finds a job in them. */
import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { element } from "../dom.js";
import { formatCount, formatDuration, NO_VALUE } from "../format.js";
import { nodeNowMs } from "../node-clock.js";
import { makeCommandBox } from "../pages/command-box.js";
import { makeNameSearch } from "../pages/name-search.js";
import { makeSummaryList } from "../pages/summary-list.js";
import { queueHref, queuesHref } from "../routes.js";
import { openCreateQueueDialog } from "./dialogs/create.js";
import { makeIdBox } from "./find/id-box.js";
import { describePausedKeys } from "./key-limits.js";
import { lacksWorker } from "./workers.js";

const countColumn = (key, label) => ({
  key,
  label,
  value: ({ summary }) => summary[key],
  cell: ({ summary }) => formatCount(summary[key]),
});

export const COLUMNS = [
  { key: "name", label: "Name", isText: true, value: ({ item }) => item, cell: nameCell },
  countColumn("ready", "Ready"),
  countColumn("leased", "Leased"),
  countColumn("delayed", "Delayed"),
  { ...countColumn("dead", "Dead"), cell: deadCell },
  {
    key: "oldest",
    label: "Oldest",
    value: ({ summary }) => summary.oldestAgeMs,
    cell: ({ summary }) => formatOldest(summary),
  },
];

export function showQueues(root, route, { feed, signal, navigate }) {
  let current = route;
  const onSearch = (text) => navigate(queuesHref({ search: text, sort: current.sort, id: current.id }), { replace: true });
  const search = makeNameSearch("Names that contain", "emails", onSearch, signal);
  const idBox = makeIdBox({ feed, signal, navigate });
  const create = element("button", { type: "button", class: "primary", onclick: () => openCreateQueueDialog(navigate) }, "Create queue");
  restrict(create, REQUESTS.createQueue);
  const head = element("div", { class: "page-head with-action" }, element("h1", { tabindex: "-1" }, "Queues"), create);
  root.append(head, element("div", { class: "search-pair" }, search.node, idBox.form), idBox.results);
  /** Null during a search for an id, because refreshing the list would keep its queues in memory too. */
  let list = null;
  const update = (wanted) => {
    current = wanted;
    // Only a link sets a prefix. Typing replaces it with a search.
    search.show(current.search || current.prefix);
    idBox.update(current);
    if (current.id !== "") {
      list?.remove();
      list = null;
      return;
    }
    list ??= appendList(root, { signal, navigate });
    list.update(current);
  };
  update(route);
  return { title: "Queues", update };
}

function appendList(root, { signal, navigate }) {
  const removal = new AbortController();
  const { nodes, update } = makeSummaryList({
    noun: "queue",
    columns: COLUMNS,
    path: "/pico/_sys/queues",
    queryOf: ({ prefix, search }) => ({ prefix, search }),
    sortKeys: { oldest: "oldestAgeMs" },
    hrefOf: (wanted) => queuesHref({ prefix: wanted.prefix, search: wanted.search, cursor: wanted.cursor, sort: wanted.sort }),
    statusText,
    emptyState,
    navigate,
    signal: AbortSignal.any([signal, removal.signal]),
  });
  root.append(...nodes);
  const remove = () => {
    removal.abort();
    for (const node of nodes) node.remove();
  };
  return { update, remove };
}

export function formatOldest({ oldestAgeMs }) {
  return oldestAgeMs === 0 ? NO_VALUE : formatDuration(oldestAgeMs);
}

function deadCell({ item, summary: { dead } }) {
  if (dead === 0) return formatCount(dead);
  const attributes = { class: "tag", "data-state": "bad", href: queueHref(item, { tab: "dead" }) };
  return element("a", { ...attributes, title: "Show the dead jobs" }, formatCount(dead));
}

function nameCell({ item, summary }) {
  const link = element("a", { class: "stream-name mono", href: queueHref(item) }, item);
  const tag = (text, state) => [" ", element("span", { class: "tag", "data-state": state }, text)];
  if (summary === undefined) return [link];
  const tags = [
    summary.paused && tag("paused", "warn"),
    summary.pausedKeyCount > 0 && tag(describePausedKeys(summary), "warn"),
    summary.stalled && tag("stalled", "bad"),
    summary.estimated && tag("estimated", "quiet"),
    lacksWorker(summary, nodeNowMs()) && tag("no worker", "warn"),
  ];
  return [link, ...tags.filter(Boolean).flat()];
}

function statusText({ items, next }, { prefix, cursor }) {
  const count = `${formatCount(items.length)}${cursor === "" && next === undefined ? "" : " on this page"}`;
  return prefix === "" ? `Queues: ${count}` : `Queues that begin with ${prefix}: ${count}`;
}

function emptyState({ prefix, search, cursor }) {
  if (cursor !== "") return [element("h2", {}, "No more queues"), element("a", { href: queuesHref({ prefix, search }) }, "First page")];
  if (search !== "") return [element("h2", {}, "No queue's name contains ", element("code", {}, search))];
  if (prefix !== "") {
    return [element("h2", {}, "No queue begins with ", element("code", {}, prefix)), element("p", {}, "Names are case-sensitive.")];
  }
  return [
    element("h2", {}, "No queues yet"),
    element("p", {}, "A queue hands each job to one worker, retries those that fail, and keeps those that never succeed:"),
    makeCommandBox("pico queue create emails\npico queue send emails hello\npico queue work emails -- cat"),
  ];
}
