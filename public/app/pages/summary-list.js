/** A list of queues, groups or subscriptions. One request returns a page with the summary of each row, and the node does the sorting. */
import { permissions } from "../auth/permissions.js";
import { element, renderWhenChanged, setText } from "../dom.js";
import { sendForJson, waitingOutLimits } from "../requests.js";
import { encodeQuery } from "../routes.js";
import { WRITE_TIMEOUT_MS } from "../streams-api.js";
import { makeListLoader } from "./list-loader.js";
import { makeListPager } from "./list-pager.js";
import { isListOrder, makeSortControls, parseOrder } from "./list-sort.js";
import { makeSortNote } from "./sort-note.js";

const PAGE_ROWS = 100;
/** A sort of more rows is costly, so it refreshes only if the user asks. */
const REFRESHED_SORT_ROWS_MAX = 300;
/** A sort that runs out of time is repeated. The first rows should appear soon, so the first request gets little time. */
const FIRST_SORT_WAIT_MS = 1000;
const SORT_WAIT_MS_MAX = 8000;

/**
 * `queryOf(route)` returns the parameters that select the rows at `path`. The columns are those of `list-sort.js`, with `cell`, which gets
 * `{ item, summary }`. `sortKeys` has the node's name for each column whose key is another.
 */
export function makeSummaryList({ noun, path, queryOf, columns, sortKeys, hrefOf, statusText, emptyState, navigate, signal }) {
  let current = null;
  let isRefreshed = true;
  const sort = makeSortControls(columns, (order) => navigate(hrefOf({ ...current, sort: order, cursor: "" }), { replace: true }));
  const body = element("tbody");
  const table = element("table", { class: "streams-table labelled-table" }, sort.head, body);
  const empty = element("div", { class: "empty", hidden: true });
  const panel = element("div", { class: "panel table-panel" }, table, empty);
  const status = element("p", { class: "list-status", role: "status" });
  const pager = makeListPager(hrefOf, navigate);
  const note = makeSortNote(noun, () => void load());

  const showPage = ({ rows, next, sorted, isShortOfMemory }, { isSorting = false } = {}) => {
    const isEmpty = rows.length === 0 && (sorted?.uncheckedCount ?? 0) === 0;
    isRefreshed = sorted === undefined || sorted.total <= REFRESHED_SORT_ROWS_MAX;
    renderWhenChanged(body, rows, () => rows.map((row) => tableRow(columns, row)));
    table.hidden = isEmpty;
    empty.hidden = !isEmpty;
    if (isEmpty) renderWhenChanged(empty, current, () => [...emptyState(current), ...limitedNote(noun)]);
    setText(status, isEmpty ? "" : statusText({ items: rows, next }, current));
    const showsAll = sorted === undefined || sorted.total === rows.length;
    note.show(showsAll ? null : { ...sorted, isShortOfMemory, isSorting, readAtMs: isRefreshed ? null : Date.now() });
    pager.show(current, next);
  };

  const requestPage = async (parameters, request) => {
    const query = encodeQuery({ ...queryOf(current), summaries: true, cursor: current.cursor, limit: PAGE_ROWS, ...parameters });
    const { value } = await waitingOutLimits(() => sendForJson(path + query, { signal: request, timeoutMs: WRITE_TIMEOUT_MS }));
    if (value.rows === undefined) throw new Error("a node of an earlier release has responded, which cannot count or sort this list");
    return { ...value, rows: value.items.map((item, at) => ({ item, ...value.rows[at] })) };
  };
  /**
   * Shows the best rows so far while the node goes on checking. It gives up once the longest wait brings no progress. If the
   * node is short of memory, only the user's Refresh makes it go on.
   */
  const fetchSorted = async (request) => {
    const { column, sign } = parseOrder(columns, current.sort);
    const order = `${sign === 1 ? "" : "-"}${sortKeys[column.key] ?? column.key}`;
    let earlierCount = Number.POSITIVE_INFINITY;
    for (let waitMs = FIRST_SORT_WAIT_MS; ; waitMs = Math.min(2 * waitMs, SORT_WAIT_MS_MAX)) {
      const page = await requestPage({ sort: order, waitMs }, request);
      const { uncheckedCount } = page.sorted;
      const isStuck = waitMs === SORT_WAIT_MS_MAX && uncheckedCount >= earlierCount;
      if (uncheckedCount === 0 || isStuck || page.isShortOfMemory) return page;
      request.throwIfAborted();
      earlierCount = uncheckedCount;
      showPage(page, { isSorting: true });
    }
  };
  const fetchPage = (request) => (isListOrder(columns, current.sort) ? requestPage({}, request) : fetchSorted(request));
  const load = makeListLoader({ fetchPage, showPage, isRefreshed: () => isRefreshed, panel, status, signal });

  const update = (route) => {
    // One step in the history reports the route twice.
    if (current !== null && panel.dataset.loading !== undefined && hrefOf(route) === hrefOf(current)) return;
    current = route;
    isRefreshed = true;
    note.show(null);
    sort.show(route.sort);
    void load();
  };
  return { nodes: [note.node, sort.menu, panel, element("div", { class: "list-foot" }, status, pager.node)], update };
}

function tableRow([first, ...others], row) {
  const cells =
    row.summary === undefined
      ? element("td", { colspan: others.length, class: "wrap", "data-cell": "pending" }, row.problem)
      : others.map(({ key, label, cell, isText }) =>
          element("td", { class: isText ? null : "number", "data-cell": key, "data-label": label }, cell(row)),
        );
  return element("tr", {}, element("th", { scope: "row" }, first.cell(row)), cells);
}

function limitedNote(noun) {
  return permissions.isLimited ? [element("p", {}, `Any ${noun} that your token does not cover is left out.`)] : [];
}
