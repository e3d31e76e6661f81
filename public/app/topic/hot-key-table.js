/** The keys that carry most of the load of an overloaded segment. The panel is hidden while there are none. */
import { element, renderWhenChanged } from "../dom.js";
import { tablePanel } from "../pages/table-panel.js";
import { keyOf } from "../record-row.js";

const COLUMNS = ["Segment", "Share of its load", "Key"];
const UNNAMED = "Not shown: the token may not read records, or they are routed by their producer";

export function makeHotKeyTable() {
  const body = element("tbody");
  const panel = tablePanel("Hot keys", COLUMNS, body, "hot-key-table");
  const show = ({ hotKeys }) => {
    // The layout that a split or merge returns does not list them.
    if (hotKeys === undefined) return;
    renderWhenChanged(body, hotKeys, () => hotKeys.map(hotKeyRow));
    panel.showEmpty(null);
    panel.node.hidden = hotKeys.length === 0;
  };
  panel.node.hidden = true;
  return { node: panel.node, show };
}

function hotKeyRow(hotKey) {
  const key = keyOf(hotKey);
  return element(
    "tr",
    {},
    element("th", { scope: "row", class: "number" }, String(hotKey.segment)),
    element("td", { class: "number" }, `${Math.round(hotKey.share * 100)}%`),
    element("td", {}, key === null ? UNNAMED : element("bdi", { class: "mono" }, key)),
  );
}
