/** The list of consumer groups, one page at a time. It shows only names, because describing a group loads it on its coordinator. */
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatCount } from "../format.js";
import { makeCommandBox } from "../pages/command-box.js";
import { makeListLoader } from "../pages/list-loader.js";
import { makeListPager } from "../pages/list-pager.js";
import { makeNameSearch } from "../pages/name-search.js";
import { groupHref, groupsHref } from "../routes.js";
import { listGroups } from "./api.js";

const PAGE_NAMES = 100;

export function showGroups(root, route, { signal, navigate }) {
  const search = makeNameSearch(
    "Names that begin with",
    "billing",
    (prefix) => navigate(groupsHref({ prefix }), { replace: true }),
    signal,
  );
  const body = element("tbody");
  const head = element("thead", {}, element("tr", {}, element("th", { scope: "col" }, "Name")));
  const table = element("table", { class: "streams-table" }, head, body);
  const empty = element("div", { class: "empty", hidden: true });
  const panel = element("div", { class: "panel table-panel" }, table, empty);
  const status = element("p", { class: "list-status", role: "status" });
  const pager = makeListPager(groupsHref, navigate);
  root.append(
    element("div", { class: "page-head" }, element("h1", { tabindex: "-1" }, "Groups")),
    search.node,
    panel,
    element("div", { class: "list-foot" }, status, pager.node),
  );

  let current = route;
  const fetchPage = (request) => listGroups({ ...current, limit: PAGE_NAMES, signal: request });
  const showPage = ({ items, next }) => {
    const isEmpty = items.length === 0;
    renderWhenChanged(body, items, () => items.map(groupRow));
    table.hidden = isEmpty;
    empty.hidden = !isEmpty;
    if (isEmpty) renderWhenChanged(empty, current, () => emptyState(current));
    setText(status, isEmpty ? "" : listText(items, current, next));
    pager.show(current, next);
  };
  const load = makeListLoader({ fetchPage, showPage, panel, status, signal });
  const update = (wanted) => {
    current = wanted;
    search.show(current.prefix);
    void load();
  };
  update(route);
  return { title: "Groups", update };
}

function groupRow(name) {
  return element("tr", {}, element("th", { scope: "row" }, element("a", { class: "stream-name mono", href: groupHref(name) }, name)));
}

function listText(items, { prefix, cursor }, next) {
  const count = `${formatCount(items.length)}${cursor === "" && next === undefined ? "" : " on this page"}`;
  return prefix === "" ? `Groups: ${count}` : `Groups that begin with ${prefix}: ${count}`;
}

function emptyState({ prefix, cursor }) {
  if (cursor !== "") {
    return [
      element("h2", {}, "No more groups"),
      element("p", {}, "The groups on this page no longer exist."),
      element("a", { href: groupsHref({ prefix }) }, "First page"),
    ];
  }
  if (prefix !== "") {
    return [element("h2", {}, "No group begins with ", element("code", {}, prefix)), element("p", {}, "Names are case-sensitive.")];
  }
  return [
    element("h2", {}, "No groups yet"),
    element("p", {}, "A group shares the reading of streams among its members, and remembers how far it got. The first member creates it:"),
    makeCommandBox("pico read /orders --group billing -f"),
  ];
}
