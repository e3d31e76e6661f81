/** The list of consumer groups, one page at a time, with the state and lag of each. */
import { element } from "../dom.js";
import { formatCount } from "../format.js";
import { makeCommandBox } from "../pages/command-box.js";
import { makeNameSearch } from "../pages/name-search.js";
import { makeSummaryList } from "../pages/summary-list.js";
import { groupsHref } from "../routes.js";
import { GROUP_COLUMNS } from "./summary.js";

const COLUMNS = GROUP_COLUMNS.with(0, { ...GROUP_COLUMNS[0], listOrder: "Live groups first" });

export function showGroups(root, route, { signal, navigate }) {
  let current = route;
  const onSearch = (prefix) => navigate(groupsHref({ prefix, sort: current.sort }), { replace: true });
  const search = makeNameSearch("Names that begin with", "billing", onSearch, signal);
  const list = makeSummaryList({
    noun: "group",
    columns: COLUMNS,
    path: "/pico/_groups",
    queryOf: ({ prefix }) => ({ prefix, order: "use" }),
    sortKeys: { members: "memberCount", time: "lagMs" },
    hrefOf: ({ prefix, cursor, sort }) => groupsHref({ prefix, cursor, sort }),
    statusText: listText,
    emptyState,
    navigate,
    signal,
  });
  root.append(element("div", { class: "page-head" }, element("h1", { tabindex: "-1" }, "Groups")), search.node, ...list.nodes);
  const update = (wanted) => {
    current = wanted;
    search.show(current.prefix);
    list.update(current);
  };
  update(route);
  return { title: "Groups", update };
}

function listText({ items, next }, { prefix, cursor }) {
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
