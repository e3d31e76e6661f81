/** A list whose rows each need a request of their own, such as groups. It shows a page of names at once, and fills in the rows. */
import { element, renderWhenChanged, setText } from "../dom.js";
import { mapLimited } from "../map-limited.js";
import { errorMessage } from "../requests.js";
import { makeListLoader } from "./list-loader.js";
import { makeListPager } from "./list-pager.js";
import { makeSortControls, sortItems } from "./list-sort.js";

const RENDER_DELAY_MS = 100;

/**
 * `list(route, signal)` returns `{ items, next? }`, and `describe(item, signal)` an item's summary, or null if it is gone. The
 * columns are those of `list-sort.js` with `cell`. The first column's functions get `{ item }`, and the others' `{ item, summary }`.
 */
export function makeDescribedList({ columns, list, describe, hrefOf, statusText, emptyState, navigate, signal }) {
  let current = null;
  let page = null;
  /** `{ summary }` or `{ problem }` by item, kept across refreshes. */
  let results = new Map();
  const sort = makeSortControls(columns, (order) => navigate(hrefOf({ ...current, sort: order }), { replace: true, state: history.state }));
  const body = element("tbody");
  const table = element("table", { class: "streams-table labelled-table" }, sort.head, body);
  const empty = element("div", { class: "empty", hidden: true });
  const panel = element("div", { class: "panel table-panel" }, table, empty);
  const status = element("p", { class: "list-status", role: "status" });
  const pager = makeListPager(hrefOf, navigate);

  const keyOf = (item) => JSON.stringify(item);
  const sortable = columns.map((column, at) =>
    at === 0 || column.value === undefined ? column : { ...column, value: (row) => (row.summary === undefined ? null : column.value(row)) },
  );
  const showRows = () => {
    const rows = page.items.map((item) => ({ item, ...results.get(keyOf(item)) }));
    const sorted = sortItems(rows, sortable, current.sort);
    renderWhenChanged(body, sorted, () => sorted.map((row) => tableRow(columns, row)));
  };
  const showPage = (shown) => {
    page = shown;
    const isEmpty = page.items.length === 0;
    showRows();
    table.hidden = isEmpty;
    empty.hidden = !isEmpty;
    if (isEmpty) renderWhenChanged(empty, current, () => emptyState(current));
    setText(status, isEmpty ? "" : statusText(page, current));
    pager.show(current, page.next);
  };
  let timer = null;
  const fetchPage = async (request) => {
    const listed = await list(current, request);
    results = new Map(listed.items.map((item) => [keyOf(item), results.get(keyOf(item))]));
    showPage(listed);
    delete panel.dataset.loading;
    await mapLimited(listed.items, async (item) => {
      const result = await describe(item, request).then(
        (summary) => (summary === null ? { problem: "deleted" } : { summary }),
        (error) => ({ problem: errorMessage(error) }),
      );
      request.throwIfAborted();
      results.set(keyOf(item), result);
      if (timer !== null) return;
      timer = setTimeout(() => {
        timer = null;
        showRows();
      }, RENDER_DELAY_MS);
    });
    return listed;
  };
  const load = makeListLoader({ fetchPage, showPage, panel, status, signal });
  const update = (route) => {
    const isOnlySorted =
      page !== null && route.sort !== current.sort && hrefOf({ ...route, sort: "" }) === hrefOf({ ...current, sort: "" });
    current = route;
    sort.show(route.sort);
    if (isOnlySorted) showPage(page);
    else void load();
  };
  return { nodes: [sort.menu, panel, element("div", { class: "list-foot" }, status, pager.node)], update, load };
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
