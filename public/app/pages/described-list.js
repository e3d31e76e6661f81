/**
 * A list whose rows each need a request of their own, such as groups. In the node's order, it shows a page of names at once, and fills in
 * the rows. In any other, it lists all names and ranks them, and the route's cursor is the number of rows before the page.
 */
import { permissions } from "../auth/permissions.js";
import { element, renderWhenChanged, setText } from "../dom.js";
import { mapLimited } from "../map-limited.js";
import { errorMessage, waitingOutLimits } from "../requests.js";
import { parseOffset } from "../routes.js";
import { throttled } from "../throttle.js";
import { listAll } from "./list-all.js";
import { makeListLoader } from "./list-loader.js";
import { makeListPager } from "./list-pager.js";
import { ListRanking } from "./list-ranking.js";
import { isListOrder, makeSortControls, sortItems } from "./list-sort.js";
import { makeSortNote } from "./sort-note.js";

const PAGE_ROWS = 100;
/** A request may bring its queue or group into a node's memory. So a sort makes more only if the user asks, and then does not refresh. */
const CHECKS_MAX = 300;

/**
 * `list(route, signal)` returns `{ items, stored?, next? }` for the route's `cursor` and `limit`. `describe(item, signal)` returns an item's
 * summary, or null if it is gone. The columns are those of `list-sort.js` and `list-ranking.js`, with `cell`. The first column's
 * functions get `{ item }`, and the others' `{ item, summary }`.
 */
export function makeDescribedList({ noun, columns, list, describe, hrefOf, statusText, emptyState, navigate, signal }) {
  let current = null;
  /** `{ rows, next, coverage }`. */
  let page = null;
  /** `{ ranking, isCut, readAtMs, checksMax }` for a sorted list that is too long to refresh. It serves all of that list's pages. */
  let snapshot = null;
  const sort = makeSortControls(columns, (order) => navigate(hrefOf({ ...current, sort: order, cursor: "" }), { replace: true }));
  const body = element("tbody");
  const table = element("table", { class: "streams-table labelled-table" }, sort.head, body);
  const empty = element("div", { class: "empty", hidden: true });
  const panel = element("div", { class: "panel table-panel" }, table, empty);
  const status = element("p", { class: "list-status", role: "status" });
  const pager = makeListPager(hrefOf, navigate);
  const note = makeSortNote(noun, {
    onCheckAll: () => {
      snapshot.checksMax = Number.POSITIVE_INFINITY;
      void load();
    },
    onRefresh: () => {
      dropSnapshot();
      void load();
    },
  });
  const dropSnapshot = () => {
    snapshot = null;
    note.show(null);
  };

  const sortable = columns.map((column, at) =>
    at === 0 || column.value === undefined ? column : { ...column, value: (row) => (row.summary === undefined ? null : column.value(row)) },
  );
  const drawRows = (rows) => renderWhenChanged(body, rows, () => rows.map((row) => tableRow(columns, row)));
  const showRows = () => {
    // The rows of a ranked page are in order before they are described.
    const isRanked = page.coverage !== null && page.rows.some((row) => !isDescribed(row));
    const sorted = isRanked ? page.rows : sortItems(page.rows, sortable, current.sort);
    drawRows(sorted);
  };
  const showPage = (shown) => {
    page = shown;
    const isEmpty = page.rows.length === 0;
    showRows();
    table.hidden = isEmpty;
    empty.hidden = !isEmpty;
    if (isEmpty) renderWhenChanged(empty, current, () => [...emptyState(current), ...limitedNote(noun)]);
    setText(status, isEmpty ? "" : statusText({ items: page.rows, next: page.next }, current));
    note.show(page.coverage);
    pager.show(current, page.next);
  };

  const describeRows = (rows, request, onProgress) =>
    mapLimited(rows, async (row) => {
      const { summary, problem } = await waitingOutLimits(() => describe(row.item, request)).then(
        (found) => (found === null ? { problem: "deleted" } : { summary: found }),
        (error) => ({ problem: errorMessage(error) }),
      );
      request.throwIfAborted();
      Object.assign(row, { summary, problem });
      onProgress();
    });
  const showRowsSoon = throttled(showRows);
  /** A row that is on the screen keeps its figures until the new ones arrive. */
  const showAndDescribe = async (wanted, request) => {
    const earlier = new Map(page?.rows.map((row) => [JSON.stringify(row.item), row]));
    const missing = wanted.rows.filter((row) => !isDescribed(row));
    const standIns = new Map(missing.map((row) => [row, { ...(earlier.get(JSON.stringify(row.item)) ?? row) }]));
    const shown = { ...wanted, rows: wanted.rows.map((row) => standIns.get(row) ?? row) };
    showPage(shown);
    delete panel.dataset.loading;
    await describeRows([...standIns.values()], request, showRowsSoon);
    return shown;
  };

  const fetchInListOrder = async (request) => {
    const { items, next } = await list({ ...current, sort: "", limit: PAGE_ROWS }, request);
    return showAndDescribe({ rows: items.map((item) => ({ item })), next, coverage: null }, request);
  };
  /** A long list shows its best rows so far meanwhile. One that refreshes itself keeps its old rows. */
  const establish = async (ranking, from, checksMax, request) => {
    let isDone = false;
    const showProgress = throttled(() => {
      if (isDone || snapshot === null || request.aborted) return;
      note.showProgress(ranking.rows.filter(isDescribed).length);
      drawRows(ranking.page(from, PAGE_ROWS).rows);
    });
    await ranking.establish(from + PAGE_ROWS, checksMax, (rows) => describeRows(rows, request, showProgress));
    isDone = true;
  };
  const fetchSorted = async (request) => {
    const from = parseOffset(current.cursor) ?? 0;
    let listed = snapshot;
    if (listed === null) {
      const { rows, isCut } = await listAll((paging) => list({ ...current, ...paging }, request));
      if (from === 0 && rows.length <= PAGE_ROWS) return showAndDescribe({ rows, coverage: null }, request);
      listed = { ranking: new ListRanking(rows, columns, current.sort), isCut, readAtMs: Date.now(), checksMax: CHECKS_MAX };
      if (rows.length > CHECKS_MAX) snapshot = listed;
    }
    const { ranking, isCut, readAtMs, checksMax } = listed;
    await establish(ranking, from, checksMax, request);
    const { rows, uncheckedCount } = ranking.page(from, PAGE_ROWS);
    const total = ranking.rows.length;
    const coverage = { total, isCut, uncheckedCount, failedCount: ranking.failedCount, readAtMs: snapshot === null ? null : readAtMs };
    return showAndDescribe({ rows, next: from + PAGE_ROWS < total ? String(from + PAGE_ROWS) : undefined, coverage }, request);
  };
  const fetchPage = (request) => (isListOrder(columns, current.sort) ? fetchInListOrder(request) : fetchSorted(request));
  const load = makeListLoader({ fetchPage, showPage, isRefreshed: () => snapshot === null, panel, status, signal });

  const update = (route) => {
    const isSameBut = (ignored) => current !== null && hrefOf({ ...route, ...ignored }) === hrefOf({ ...current, ...ignored });
    const hasAllRows = page !== null && panel.dataset.loading === undefined && current.cursor === "" && page.next === undefined;
    const isOnlySorted = hasAllRows && route.sort !== current.sort && isSameBut({ sort: "" });
    if (!isSameBut({ cursor: "" })) dropSnapshot();
    current = route;
    sort.show(route.sort);
    if (isOnlySorted) showPage(page);
    else void load();
  };
  return { nodes: [note.node, sort.menu, panel, element("div", { class: "list-foot" }, status, pager.node)], update, load };
}

function isDescribed({ summary, problem }) {
  return summary !== undefined || problem !== undefined;
}

function tableRow([first, ...others], row) {
  const cells =
    row.summary === undefined
      ? element("td", { colspan: others.length, class: "wrap", "data-cell": "pending" }, row.problem ?? "Loading…")
      : others.map(({ key, label, cell, isText }) =>
          element("td", { class: isText ? null : "number", "data-cell": key, "data-label": label }, cell(row)),
        );
  return element("tr", {}, element("th", { scope: "row" }, first.cell(row)), cells);
}

function limitedNote(noun) {
  return permissions.isLimited ? [element("p", {}, `Any ${noun} that your token does not cover is left out.`)] : [];
}
