/**
 * The stream list, in byte order, one page at a time. The server lists from a prefix and a cursor, so a million names cost as
 * little as ten. The prefix and cursor are in the URL; the cursors of earlier pages are in the history entry.
 */
import { openCreateDialog } from "../create-dialog.js";
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatCount, formatNumberOf, formatTtl, NO_VALUE } from "../format.js";
import { streamHref, streamsHref } from "../routes.js";
import { listStreams } from "../streams-api.js";
import { makeCurlHelp } from "./curl-help.js";
import { makeListLoader } from "./list-loader.js";
import { makeListPager } from "./list-pager.js";
import { makePrefixSearch } from "./prefix-search.js";

const PAGE_NAMES = 100;

export function showStreams(root, route, { feed, signal, navigate }) {
  const search = makePrefixSearch("/orders/", (text) => navigate(streamsHref({ prefix: asPrefix(text) }), { replace: true }), signal);
  const create = element(
    "button",
    { type: "button", class: "primary", onclick: () => openCreateDialog(current.prefix, navigate) },
    "Create stream",
  );
  const crumbs = element("nav", { class: "crumbs", "aria-label": "Prefix" });
  const body = element("tbody");
  const status = element("p", { class: "list-status", role: "status" });
  const empty = element("div", { class: "empty", hidden: true });
  const pager = makeListPager(streamsHref, navigate);
  const table = element(
    "table",
    { class: "streams-table" },
    element(
      "thead",
      {},
      element(
        "tr",
        {},
        ["Name", "Content type", "Records", "Expiry", "State"].map((column) => element("th", { scope: "col" }, column)),
      ),
    ),
    body,
  );
  const panel = element("div", { class: "panel table-panel" }, table, empty);
  root.append(
    element("div", { class: "page-head with-action" }, element("h1", { tabindex: "-1" }, "Streams"), create),
    search.node,
    crumbs,
    panel,
    element("div", { class: "list-foot" }, status, pager.node),
  );

  let current = route;
  const fetchPage = (request) => listStreams({ ...current, limit: PAGE_NAMES, signal: request });
  const showPage = ({ items, next }) => {
    renderWhenChanged(body, items, () => items.map(streamRow));
    const isEmpty = items.length === 0;
    table.hidden = isEmpty;
    empty.hidden = !isEmpty;
    if (isEmpty) renderWhenChanged(empty, [current, feed.cluster?.advertisedAddress], () => emptyState(current, feed, navigate));
    setText(status, isEmpty ? "" : listText(items, current, next));
    pager.show(current, next);
  };
  const load = makeListLoader({ fetchPage, showPage, panel, status, signal });

  const update = (newRoute) => {
    current = newRoute;
    search.show(current.prefix);
    renderWhenChanged(crumbs, current.prefix, () => crumbLinks(current.prefix));
    void load();
  };

  // The example commands need the node's address, which arrives with the feed.
  feed.listenToAll(() => {
    if (!empty.hidden) renderWhenChanged(empty, [current, feed.cluster?.advertisedAddress], () => emptyState(current, feed, navigate));
  }, signal);
  update(route);
  return { title: "Streams", update };
}

/** Adds the leading slash, which users often omit. */
function asPrefix(text) {
  const trimmed = text.trim();
  return trimmed === "" || trimmed.startsWith("/") ? trimmed : `/${trimmed}`;
}

function streamRow(item) {
  const { name, content_type: contentType, closed, ttl, expires_at: expiresAt, start_seq: start, next_seq: next } = item;
  const records = start === undefined || next === undefined ? NO_VALUE : formatCount(next - start);
  const lifetime = ttl !== undefined ? `${formatTtl(ttl)} after last use` : expiresAt !== undefined ? `until ${expiresAt}` : "unlimited";
  return element(
    "tr",
    {},
    element("th", { scope: "row" }, element("a", { class: "stream-name mono", href: streamHref(name) }, name), topicTag(item)),
    element("td", { class: "mono", "data-cell": "type" }, contentType),
    element(
      "td",
      {
        class: "number",
        "data-cell": records === NO_VALUE ? "unknown" : "records",
        title: records === NO_VALUE ? "shown for a plain stream once it is in use" : null,
      },
      records,
    ),
    element("td", { "data-cell": lifetime === "unlimited" ? "unlimited" : "lifetime" }, lifetime),
    element(
      "td",
      { "data-cell": "state" },
      element("span", { class: "tag", "data-state": closed ? "quiet" : "good" }, closed ? "closed" : "open"),
    ),
  );
}

function topicTag({ partitions, max_segments: maxSegments }) {
  const isElastic = maxSegments !== undefined;
  if (!isElastic && partitions === 1) return null;
  return element("span", { class: "tag", "data-state": "topic" }, formatNumberOf(partitions, isElastic ? "segment" : "partition"));
}

/** Builds breadcrumbs: `/a/b` links to `/` and `/a/`. */
function crumbLinks(prefix) {
  const parts = prefix.split("/").slice(1, -1);
  if (prefix === "" || prefix === "/") return [];
  const links = [element("a", { href: streamsHref() }, "All")];
  for (const [index, part] of parts.entries()) {
    const upTo = `/${parts.slice(0, index + 1).join("/")}/`;
    links.push(
      element("span", { "aria-hidden": "true" }, "/"),
      element("a", { href: streamsHref({ prefix: upTo }) }, part === "" ? "(empty)" : part),
    );
  }
  return links;
}

function listText(items, { prefix, cursor }, next) {
  const isOnlyPage = cursor === "" && next === undefined;
  const count = isOnlyPage ? formatCount(items.length) : `${formatCount(items.length)} on this page`;
  return prefix === "" ? `Streams: ${count}` : `Streams that begin with ${prefix}: ${count}`;
}

function emptyState({ prefix, cursor }, feed, navigate) {
  const create = element("button", { type: "button", onclick: () => openCreateDialog(prefix, navigate) }, "Create one here");
  if (cursor !== "") {
    return [
      element("h2", {}, "No more streams"),
      element("p", {}, "The streams on this page no longer exist."),
      element("a", { href: streamsHref({ prefix }) }, "First page"),
    ];
  }
  if (prefix !== "" && prefix !== "/") {
    return [
      element("h2", {}, "No stream begins with ", element("code", {}, prefix)),
      element("p", {}, "Names are case-sensitive and begin with a slash."),
      create,
    ];
  }
  return [
    element("h2", {}, "No streams yet"),
    element("p", {}, "A stream is an append-only sequence of records at a URL. Create the first one:"),
    makeCurlHelp(feed),
    create,
  ];
}
