/**
 * The stream list, in byte order or sorted by a column, one page at a time. The folder, the search and the cursor are in the URL; the cursors of earlier
 * pages are in the history entry.
 */

import { permissions, REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { rightsTable } from "../auth/rights-table.js";
import { openCreateDialog } from "../create-dialog.js";
import { choiceRow, element, field, renderWhenChanged, setText } from "../dom.js";
import { formatCount, formatNumberOf } from "../format.js";
import { makeListLoader } from "../pages/list-loader.js";
import { makeListPager } from "../pages/list-pager.js";
import { makeSortControls, sortItems } from "../pages/list-sort.js";
import { makeNameSearch } from "../pages/name-search.js";
import { pathLinks } from "../pages/page-parts.js";
import { streamHref, streamsHref } from "../routes.js";
import { typedText } from "../typed-values.js";
import { readCatalog } from "./api.js";
import { makeCurlHelp } from "./curl-help.js";
import { COLUMNS, catalogRow } from "./rows.js";

const LAYOUTS = [
  ["folders", "Folders"],
  ["flat", "All names"],
];
/** A page that took this many names to find is not refreshed on a timer. */
const REFRESHED_SCAN_MAX = 100_000;

const LIMITED_NOTE = ". Those that your token may not list are left out";

const hrefOf = ({ prefix, search, isFlat, sort, cursor }) => streamsHref({ prefix, search, flat: isFlat ? 1 : null, sort, cursor });

export function showStreams(root, route, { feed, signal, navigate }) {
  let current = route;
  /** The route of the last complete page, and the page itself. */
  let shown = null;
  const change = (changes) => navigate(hrefOf({ ...current, ...changes, cursor: "" }), { replace: true });
  const search = makeNameSearch("Names that contain", "orders", (text) => change({ search: text.trim() }), signal);
  const layouts = choiceRow("Show", LAYOUTS, "folders", (layout) => change({ isFlat: layout === "flat" }));
  search.node.append(layouts);
  const create = element(
    "button",
    { type: "button", class: "primary", onclick: () => openCreateDialog(current.prefix, navigate) },
    "Create stream",
  );
  restrict(create, REQUESTS.createStream);
  const crumbs = element("nav", { class: "crumbs", "aria-label": "Folder" });
  const body = element("tbody");
  const status = element("p", { class: "list-status", role: "status" });
  const empty = element("div", { class: "empty", hidden: true });
  const pager = makeListPager(hrefOf, navigate);
  const sort = makeSortControls(COLUMNS, (order) => change({ sort: order }));
  const table = element("table", { class: "streams-table" }, sort.head, body);
  const panel = element("div", { class: "panel table-panel" }, table, empty);
  root.append(
    element("div", { class: "page-head with-action" }, element("h1", { tabindex: "-1" }, "Streams"), create),
    search.node,
    crumbs,
    sort.menu,
    panel,
    element("div", { class: "list-foot" }, status, pager.node),
  );

  const showRows = (items) => {
    const nowMs = feed.nodeNowMs;
    const key = [items, current.search, current.sort, items.some(({ lastWriteAtMs }) => lastWriteAtMs) ? nowMs : null];
    renderWhenChanged(body, key, () => sortItems(items, COLUMNS, current.sort).map((item) => catalogRow(item, current.search, nowMs)));
    table.hidden = items.length === 0;
  };
  const showEmpty = () => {
    const key = [shown.route, shown.next, shown.isLimited, feed.cluster?.advertisedAddress, feed.identity];
    renderWhenChanged(empty, key, () => emptyState(shown.route, shown, feed, navigate));
  };
  const showProgress = ({ items, scanned }) => {
    // A refresh keeps the old rows until it is complete.
    if (shown?.route === current) return;
    showRows(items);
    empty.hidden = true;
    setText(status, `Searching: ${formatCount(items.length)} found in ${formatNumberOf(scanned, "name")}`);
  };
  const showPage = (page) => {
    shown = { ...page, route: current };
    showRows(page.items);
    empty.hidden = page.items.length > 0;
    if (!empty.hidden) showEmpty();
    setText(status, empty.hidden ? `${listText(page, current)}${page.isLimited ? LIMITED_NOTE : ""}` : "");
    pager.show(current, page.next);
  };
  const fetchPage = (request) => readCatalog(current, request, showProgress);
  const isRefreshed = () => shown?.route !== current || shown.scanned <= REFRESHED_SCAN_MAX;
  const load = makeListLoader({ fetchPage, showPage, isRefreshed, whenDenied: openByNameForm(navigate), panel, status, signal });

  const update = (newRoute) => {
    current = newRoute;
    search.show(current.search);
    sort.show(current.sort);
    layouts.disabled = current.search !== "";
    layouts.querySelector(`[value=${current.isFlat || layouts.disabled ? "flat" : "folders"}]`).checked = true;
    renderWhenChanged(crumbs, [current.prefix, current.search, current.isFlat], () => crumbLinks(current));
    void load();
  };

  // The example commands need the node's address, which arrives with the feed.
  feed.listenToAll(() => {
    if (!empty.hidden) showEmpty();
  }, signal);
  update(route);
  return { title: "Streams", update };
}

/** Leads to a stream without the list, for a token that may read but not list. */
function openByNameForm(navigate) {
  // The pattern excludes the segments . and .., which no name has.
  const input = element("input", { type: "text", class: "mono", required: true, pattern: "(?!(.*/)?[.]{1,2}(/|$)).+" });
  const onsubmit = (event) => {
    event.preventDefault();
    navigate(streamHref(typedText(input).replace(/^\/?/, "/")));
  };
  return element("form", { class: "go-form", onsubmit }, field("Stream name", input), element("button", { type: "submit" }, "Open"));
}

/** Builds breadcrumbs: `/a/b/` links to `/`, `/a/` and itself. */
function crumbLinks({ prefix, search, isFlat }) {
  if (isRoot(prefix)) return [];
  return pathLinks(prefix, "All", (place) => hrefOf({ ...place, search, isFlat }));
}

function isRoot(prefix) {
  return prefix === "" || prefix === "/";
}

function listText({ items, next }, { prefix, search, cursor, sort }) {
  const folderCount = items.filter(({ kind }) => kind === "folder").length;
  const counts = [
    [folderCount, "folder"],
    [items.length - folderCount, search === "" ? "stream" : "matching stream"],
  ];
  const text = counts.flatMap(([count, noun]) => (count === 0 ? [] : formatNumberOf(count, noun))).join(" and ");
  return `${text}${isRoot(prefix) ? "" : ` in ${prefix}`}${cursor === "" && next === undefined ? "" : ` on this page${sort === "" ? "" : ", which alone is sorted"}`}`;
}

/** There may well be streams, which the token may even use. */
function noneListed({ prefix, search }, navigate) {
  const where = isRoot(prefix) ? [] : [" under ", element("code", {}, prefix)];
  const matching = search === "" ? [] : [" whose name contains ", element("code", {}, search)];
  return [
    element("h2", {}, "Found no stream", where, matching, " that your token may list"),
    element("p", {}, "There may be streams that it may not list. You can open one by its name."),
    rightsTable(permissions.streamRights) ?? "",
    openByNameForm(navigate),
  ];
}

function emptyState(route, { next, scanned, isLimited }, feed, navigate) {
  const { prefix, search, cursor } = route;
  const create = element("button", { type: "button", onclick: () => openCreateDialog(prefix, navigate) }, "Create one here");
  restrict(create, REQUESTS.createStream);
  if (next !== undefined) {
    return [element("h2", {}, `No match in ${formatNumberOf(scanned, "name")}`), element("p", {}, "Next continues the search.")];
  }
  if (cursor !== "") {
    return [element("h2", {}, "No more streams"), element("a", { href: hrefOf({ ...route, cursor: "" }) }, "First page")];
  }
  if (isLimited) return noneListed(route, navigate);
  if (search !== "") {
    const everywhere = isRoot(prefix) ? [] : [element("a", { href: streamsHref({ search }) }, "Search all folders")];
    return [
      element("h2", {}, `No name${isRoot(prefix) ? "" : " in this folder"} contains `, element("code", {}, search)),
      element("p", {}, "Most outputs of jobs are searched only inside their folder, or by a job's whole reference."),
      ...everywhere,
    ];
  }
  if (!isRoot(prefix)) {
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
