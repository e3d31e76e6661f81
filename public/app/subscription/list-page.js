/** The list of the subscriptions of all roots. */
import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { element } from "../dom.js";
import { formatCount } from "../format.js";
import { makeCommandBox } from "../pages/command-box.js";
import { makeSummaryList } from "../pages/summary-list.js";
import { subscriptionHref, subscriptionsHref } from "../routes.js";
import { openCreateSubscriptionDialog } from "./create-dialog.js";
import { statusTag, TYPE_NAMES } from "./page.js";

const COLUMNS = [
  { key: "id", label: "Id", isText: true, value: ({ item }) => item.id, cell: ({ item }) => nameCell(item) },
  { key: "state", label: "Status", isText: true, value: ({ summary }) => summary.status, cell: ({ summary }) => statusTag(summary) },
  { key: "wakes", label: "Wakes by", isText: true, value: ({ summary }) => summary.type, cell: ({ summary }) => TYPE_NAMES[summary.type] },
  { key: "links", label: "Streams", value: ({ summary }) => summary.linkCount, cell: ({ summary }) => formatCount(summary.linkCount) },
  { key: "lag", label: "Lag", value: ({ summary }) => summary.lag, cell: ({ summary }) => formatCount(summary.lag) },
];

export function showSubscriptions(root, route, { feed, signal, navigate }) {
  const list = makeSummaryList({
    noun: "subscription",
    columns: COLUMNS,
    path: "/pico/_sys/subscriptions",
    queryOf: () => ({}),
    sortKeys: { state: "status", wakes: "type", links: "linkCount" },
    hrefOf: ({ cursor, sort }) => subscriptionsHref({ cursor, sort }),
    statusText: ({ items, next }, { cursor }) =>
      `Subscriptions: ${formatCount(items.length)}${cursor === "" && next === undefined ? "" : " on this page"}`,
    emptyState,
    navigate,
    signal,
  });
  const create = element(
    "button",
    { type: "button", class: "primary", onclick: () => openCreateSubscriptionDialog(navigate, feed.identity?.scope.streams ?? []) },
    "Create subscription",
  );
  restrict(create, REQUESTS.createSubscription);
  root.append(
    element("div", { class: "page-head with-action" }, element("h1", { tabindex: "-1" }, "Subscriptions"), create),
    ...list.nodes,
  );
  list.update(route);
  return { title: "Subscriptions", update: list.update };
}

function nameCell(name) {
  const link = element("a", { class: "stream-name mono", href: subscriptionHref(name) }, name.id);
  return name.root === "" ? link : [link, " ", element("span", { class: "hint stream-name" }, `under ${name.root}`)];
}

function emptyState({ cursor }) {
  if (cursor !== "") return [element("h2", {}, "No more subscriptions"), element("a", { href: subscriptionsHref() }, "First page")];
  return [
    element("h2", {}, "No subscriptions yet"),
    element("p", {}, "A subscription follows a set of streams, and wakes a worker when any of them has new records."),
    makeCommandBox("pico subscription create indexer --pattern '/events/*' --wake-stream /wakes"),
  ];
}
