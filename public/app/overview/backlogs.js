/** The overview's tables of the groups that are falling behind, and of the queues that are growing or have dead letters. */
import { element, renderWhenChanged } from "../dom.js";
import { formatCompact, formatCount } from "../format.js";
import { watchHistory } from "../history.js";
import { tablePanel } from "../pages/table-panel.js";
import { groupHref, queueHref } from "../routes.js";

const TABLES = [
  { kind: "group", title: "Groups falling behind", columns: ["Group", "Lag"], hrefOf: groupHref },
  { kind: "queue", title: "Growing queues", columns: ["Queue", "Ready"], hrefOf: queueHref },
];

/** `onJobTotals` gets the totals of all queues, which come in the same response. */
export function makeBacklogs(context, allClear, onJobTotals) {
  const deadLetters = makeDeadLetters();
  const growingPanels = TABLES.map(({ kind, title, columns, hrefOf }) => {
    const body = element("tbody");
    const panel = tablePanel(title, [...columns, "Per minute"], body);
    const setEmpty = allClear.standFor(panel.node, title.toLowerCase());
    const row = ({ name, value, perMinute }) =>
      element(
        "tr",
        {},
        nameCell(name, hrefOf),
        [formatCount(value), `+${formatCompact(perMinute)}`].map((text) => element("td", { class: "number" }, text)),
      );
    watchHistory({ kind }, context, ({ growing, dead = [], jobs, complete }) => {
      if (kind === "queue") {
        deadLetters.show(dead);
        onJobTotals(jobs);
      }
      renderWhenChanged(body, growing, () => growing.map(row));
      panel.showEmpty(growing.length === 0 ? "None known: a node did not respond, or the token is limited." : null);
      setEmpty(growing.length === 0 && complete);
    });
    return panel.node;
  });
  return [deadLetters.node, ...growingPanels];
}

/** The panel is hidden while no queue has any. */
function makeDeadLetters() {
  const body = element("tbody");
  const { node, showEmpty } = tablePanel("Queues with dead letters", ["Queue", "Dead"], body);
  node.classList.add("dead-letters-panel");
  node.hidden = true;
  showEmpty(null);
  const row = ({ name, value }) => element("tr", {}, nameCell(name, queueHref), element("td", { class: "number" }, formatCount(value)));
  const show = (queues) => {
    renderWhenChanged(body, queues, () => queues.map(row));
    node.hidden = queues.length === 0;
  };
  return { node, show };
}

function nameCell(name, hrefOf) {
  return element("th", { scope: "row", class: "wrap" }, element("a", { class: "stream-name mono", href: hrefOf(name) }, name));
}
