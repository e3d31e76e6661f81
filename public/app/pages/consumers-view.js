/** The Consumers tab: the groups, queues and subscriptions that read a stream or topic. Only they know what they read, so each one is asked. */
import { permissions } from "../auth/permissions.js";
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatCount, formatNumberOf } from "../format.js";
import { describeGroup, listGroups } from "../group/api.js";
import { GROUP_COLUMNS, summarizeGroup } from "../group/summary.js";
import { mapLimited } from "../map-limited.js";
import { describeQueue, listQueues } from "../queue/api.js";
import { COLUMNS as QUEUE_COLUMNS } from "../queue/list-page.js";
import { errorMessage, isDenied } from "../requests.js";
import { subscriptionHref } from "../routes.js";
import { listSubscriptions } from "../subscription/api.js";
import { statusTag, TYPE_NAMES } from "../subscription/page.js";
import { describeFollowing } from "../subscription/stream-links.js";
import { makeListLoader } from "./list-loader.js";
import { tablePanel } from "./table-panel.js";

/** How many names one search asks about. The user may continue it. */
const SEARCH_NAMES = 500;
const REPEATED_NAMES_MAX = 100;
const USED_GROUPS = 200;
/** The cursor that follows the most used groups. The search then goes on by name. */
const AFTER_USED_GROUPS = Symbol("after the most used groups");

const SUBSCRIPTION_COLUMNS = [
  { label: "Id", cell: ({ item }) => element("a", { class: "stream-name mono", href: subscriptionHref(item) }, labelOf(item)) },
  { label: "Lag here", cell: ({ summary }) => formatCount(summary.lag) },
  { label: "Status", cell: ({ summary }) => statusTag(summary) },
  { label: "Wakes by", cell: ({ summary }) => TYPE_NAMES[summary.type] },
];

export function showConsumersView(container, { name, signal }) {
  const groups = {
    title: "Groups",
    noun: "group",
    columns: GROUP_COLUMNS,
    list: listUsedGroupsFirst,
    describe: async (group, request) => {
      const found = await describeGroup(group, request, name);
      return found === null || found.units.length === 0 ? null : summarizeGroup(found);
    },
  };
  const queues = {
    title: "Queues",
    noun: "queue",
    columns: QUEUE_COLUMNS,
    list: listQueues,
    describe: (queue, request) => describeQueue(queue, request).then((found) => (found?.source === name ? found : null)),
  };
  const subscriptions = {
    title: "Subscriptions",
    noun: "subscription",
    columns: SUBSCRIPTION_COLUMNS,
    list: listSubscriptions,
    describe: (subscription, request) => describeFollowing(subscription, name, request),
  };
  container.append(...[groups, queues, subscriptions].map((kind) => consumerPanel(kind, signal)));
}

function labelOf({ root, id }) {
  return root === "" ? id : `${id} under ${root}`;
}

/** If one search cannot cover all groups, it begins with the most used ones, because most of the others are usually abandoned. */
async function listUsedGroupsFirst({ cursor, limit, signal }) {
  if (cursor === AFTER_USED_GROUPS) return listGroups({ limit, signal });
  const page = await listGroups({ cursor, limit, signal });
  if (cursor || page.next === undefined) return page;
  const { items } = await listGroups({ order: "use", limit: USED_GROUPS, signal });
  return { items, next: AFTER_USED_GROUPS };
}

/** `describe` returns null for a name that does not read the stream. After a long search, a refresh asks only about those found. */
function consumerPanel({ title, noun, columns, list, describe }, signal) {
  const body = element("tbody");
  const panel = tablePanel(
    title,
    columns.map(({ label }) => label),
    body,
  );
  const status = element("p", { class: "list-status", role: "status" });
  const more = element("button", { type: "button", hidden: true }, "Search further");
  panel.node.append(element("div", { class: "list-foot" }, status, more));
  panel.showEmpty("Searching…");

  /** The names that read the stream, or could not be asked. */
  let known = [];
  let asked = new Set();
  let cursor = "";
  let isSearching = true;
  const fetchPage = async (request) => {
    // A short search is repeated, so that new consumers appear.
    const isRepeated = cursor === undefined && asked.size <= REPEATED_NAMES_MAX;
    if (isRepeated) return search([], await list({ limit: SEARCH_NAMES, signal: request }), new Set(), request);
    const listed = isSearching ? await list({ cursor, limit: SEARCH_NAMES, signal: request }) : { items: [], next: cursor };
    return search(known, listed, asked, request);
  };
  const search = async (earlier, listed, askedBefore, request) => {
    const ask = (item) =>
      describe(item, request).then(
        (summary) => ({ item, summary }),
        (error) => {
          request.throwIfAborted();
          return isDenied(error) ? { item, summary: null } : { item, problem: errorMessage(error) };
        },
      );
    const rows = await mapLimited([...new Set([...earlier, ...listed.items])], ask);
    return { listed, askedBefore, rows: rows.filter(({ summary }) => summary !== null) };
  };
  const showPage = ({ listed, askedBefore, rows }) => {
    known = rows.map(({ item }) => item);
    asked = new Set([...askedBefore, ...listed.items]);
    cursor = listed.next;
    isSearching = false;
    const found = rows.filter(({ summary }) => summary !== undefined);
    const failed = rows.filter(({ summary }) => summary === undefined);
    renderWhenChanged(body, found, () => found.map((row) => consumerRow(columns, row)));
    panel.showEmpty(
      found.length === 0
        ? `No ${noun} was found that reads it${permissions.isLimited ? ", among those that your token covers" : ""}.`
        : null,
    );
    const notes = [
      cursor === undefined ? "" : `Searched ${formatNumberOf(asked.size, noun)} so far.`,
      failed.length === 0 ? "" : `${formatNumberOf(failed.length, noun)} could not be asked: ${failed[0].problem}`,
    ];
    setText(status, notes.join(" ").trim());
    more.hidden = cursor === undefined;
  };
  const load = makeListLoader({ fetchPage, showPage, panel: panel.node, status, signal });
  more.addEventListener("click", () => {
    isSearching = true;
    void load();
  });
  void load();
  return panel.node;
}

function consumerRow([first, ...others], row) {
  const cells = others.map(({ cell }) => element("td", { class: "number" }, cell(row)));
  return element("tr", {}, element("th", { scope: "row", class: "wrap" }, first.cell(row)), cells);
}
