/** The overview's table of open Kafka transactions. It appears once there has been one. */
import { element, renderWhenChanged } from "../dom.js";
import { formatDuration, formatNumberOf } from "../format.js";
import { POLL_MS } from "../node-feed.js";
import { tablePanel } from "../pages/table-panel.js";
import { errorMessage, sendForJson } from "../requests.js";

const ROWS_MAX = 10;

export function makeTransactions(signal) {
  const body = element("tbody");
  const panel = tablePanel("Open transactions", ["Transactional id", "State", "Age", "Timeout", "Streams"], body);
  panel.node.hidden = true;
  let dueAtMs = 0;

  const render = ({ transactions, transactionCount, complete }) => {
    const shown = transactions.slice(0, ROWS_MAX);
    const notes = [
      ...(transactionCount > shown.length ? [`These are the oldest of ${formatNumberOf(transactionCount, "transaction")}.`] : []),
      ...(complete ? [] : ["A coordinator did not respond, so transactions may be missing."]),
    ];
    renderWhenChanged(body, [shown, notes], () => [
      ...shown.map(row),
      ...notes.map((note) => element("tr", {}, element("td", { colspan: "5" }, note))),
    ]);
    panel.showEmpty(transactionCount === 0 && complete ? "No transaction is open." : null);
    if (transactionCount > 0) panel.node.hidden = false;
  };

  // It has its own request, because that waits for other nodes, and must not delay the rest of the page.
  const show = async ({ cluster, ready, link }) => {
    if (cluster === null || ready?.ready !== true || link !== "live" || performance.now() < dueAtMs) return;
    dueAtMs = Number.POSITIVE_INFINITY;
    try {
      render((await sendForJson("/admin/transactions", { signal })).value);
    } catch (error) {
      renderWhenChanged(body, null, () => []);
      panel.showEmpty(errorMessage(error));
    }
    dueAtMs = performance.now() + POLL_MS / 2;
  };
  return { node: panel.node, show };
}

function row({ transactionalId, state, ageMs, timeoutMs, streams }) {
  return element(
    "tr",
    {},
    element("td", {}, transactionalId),
    element("td", {}, state),
    [ageMs, timeoutMs].map((ms) => element("td", { class: "number" }, formatDuration(ms))),
    element("td", {}, streams.join(", ")),
  );
}
