/**
 * Sorts a list by a column. A column is `{ key, label, value, isText }`, and has no `value` if it cannot be sorted. An order is a key,
 * with a leading minus if it is descending, or empty for the node's own order, which is that of the first column unless that column has a
 * `listOrder`, the label of another.
 */
import { element } from "../dom.js";

export function parseOrder(columns, order) {
  const column = columns.find(({ key, value }) => value !== undefined && key === order.replace(/^-/, ""));
  if (column !== undefined) return { column, sign: order.startsWith("-") ? -1 : 1 };
  return { column: columns[0].listOrder === undefined ? columns[0] : null, sign: 1 };
}

function isOwnOrder(columns, column, sign) {
  return column === null || (column === columns[0] && sign === 1 && column.listOrder === undefined);
}

export function isListOrder(columns, order) {
  const { column, sign } = parseOrder(columns, order);
  return isOwnOrder(columns, column, sign);
}

/** Items without a value come last in both directions. */
export function sortItems(items, columns, order) {
  const { column, sign } = parseOrder(columns, order);
  if (isOwnOrder(columns, column, sign)) return items;
  return items.toSorted((left, right) => {
    const [a, b] = [column.value(left) ?? null, column.value(right) ?? null];
    if (a === null || b === null) return Number(a === null) - Number(b === null);
    return a === b ? 0 : sign * (a < b ? -1 : 1);
  });
}

/** Returns the table's `head`, and a `menu` that replaces it on a phone. */
export function makeSortControls(columns, onSort) {
  let shown = parseOrder(columns, "");
  const orderOf = (column, sign) => (isOwnOrder(columns, column, sign) ? "" : `${sign === 1 ? "" : "-"}${column.key}`);
  // Text starts at A, and numbers at the largest.
  const firstSign = (column) => (column.isText ? 1 : -1);
  const headings = columns.map((column) => {
    const onclick = () => onSort(orderOf(column, column === shown.column ? -shown.sign : firstSign(column)));
    const content = column.value === undefined ? column.label : element("button", { type: "button", class: "sort", onclick }, column.label);
    return element("th", { scope: "col" }, content);
  });
  const options = columns
    .filter(({ value }) => value !== undefined)
    .flatMap((column) =>
      [firstSign(column), -firstSign(column)].map((sign) =>
        element("option", { value: orderOf(column, sign) }, `${column.label}, ${sign === 1 ? "ascending" : "descending"}`),
      ),
    );
  if (columns[0].listOrder !== undefined) options.unshift(element("option", { value: "" }, columns[0].listOrder));
  const menu = element("select", { class: "sort-menu", "aria-label": "Sort by", onchange: () => onSort(menu.value) }, options);
  const show = (order) => {
    shown = parseOrder(columns, order);
    menu.value = orderOf(shown.column, shown.sign);
    for (const [at, heading] of headings.entries()) {
      if (columns[at] === shown.column) heading.setAttribute("aria-sort", shown.sign === 1 ? "ascending" : "descending");
      else heading.removeAttribute("aria-sort");
    }
  };
  return { head: element("thead", {}, element("tr", {}, headings)), menu, show };
}
