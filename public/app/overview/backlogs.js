/** The overview's tables of the groups that are falling behind and the queues that are growing. */
import { element, renderWhenChanged } from "../dom.js";
import { formatCompact, formatCount } from "../format.js";
import { watchHistory } from "../history.js";
import { tablePanel } from "../pages/table-panel.js";
import { groupHref, queueHref } from "../routes.js";

const TABLES = [
  { kind: "group", title: "Groups falling behind", columns: ["Group", "Lag"], hrefOf: groupHref },
  { kind: "queue", title: "Growing queues", columns: ["Queue", "Ready"], hrefOf: queueHref },
];

export function makeBacklogs(context) {
  return TABLES.map(({ kind, title, columns, hrefOf }) => {
    const body = element("tbody");
    const panel = tablePanel(title, [...columns, "Per minute"], body);
    const row = ({ name, value, perMinute }) =>
      element(
        "tr",
        {},
        element("th", { scope: "row", class: "wrap" }, element("a", { class: "stream-name mono", href: hrefOf(name) }, name)),
        [formatCount(value), `+${formatCompact(perMinute)}`].map((text) => element("td", { class: "number" }, text)),
      );
    watchHistory({ kind }, context, ({ growing, complete }) => {
      renderWhenChanged(body, growing, () => growing.map(row));
      const none = complete ? "None in the last five minutes." : "None known: a node did not respond, or the token is limited.";
      panel.showEmpty(growing.length === 0 ? none : null);
    });
    return panel.node;
  });
}
