/** A panel that holds a table, and the status dot of its rows. */
import { element, setText } from "../dom.js";

/** Creates a panel with a heading and a table. `showEmpty` replaces the table with a message. */
export function tablePanel(title, columns, body, className = null) {
  const head = element(
    "thead",
    {},
    element(
      "tr",
      {},
      columns.map((column) => element("th", { scope: "col" }, column)),
    ),
  );
  const scroller = element(
    "div",
    { class: "table-scroll", tabindex: "0", role: "region", "aria-label": title },
    element("table", { class: className }, head, body),
  );
  const empty = element("p", { class: "empty-line" }, "Waiting for the node");
  scroller.hidden = true;
  const node = element("section", { class: "panel" }, element("h2", {}, title), scroller, empty);
  const showEmpty = (label) => {
    scroller.hidden = label !== null;
    empty.hidden = label === null;
    if (label !== null) setText(empty, label);
  };
  return { node, showEmpty };
}

export function dot(state, label) {
  return element("span", { class: "dot", "data-state": state, role: "img", "aria-label": label, title: label });
}
