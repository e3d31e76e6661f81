/** The overview's section about the outbox: the rows that wait, and those that failed. It appears only if an outbox is configured. */
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatCount, formatDuration, formatNumberOf, NO_VALUE } from "../format.js";
import { makeCommandBox } from "../pages/command-box.js";
import { tablePanel } from "../pages/table-panel.js";
import { errorMessage, sendForJson } from "../requests.js";

const ROWS_MAX = 10;
/** Each request queries the application's database. */
const POLL_MS = 5000;
/** Only a restart of a node can add an outbox. */
const UNCONFIGURED_POLL_MS = 60_000;
/** Longer than the node waits for its peers and the database. */
const TIMEOUT_MS = 20_000;
const UNREAD = "The table could not be read.";

/** `alert` says why nothing is relayed, and belongs at the top of the page. */
export function makeOutbox(signal) {
  const waitingTable = makeWaitingTable();
  const failedTable = makeFailedTable();
  const subline = element("p", { class: "subline" });
  const alert = element("ul", { class: "alert outbox-alert", role: "alert", hidden: true });
  const node = element(
    "section",
    { class: "panel-column outbox", "aria-label": "Outbox", hidden: true },
    element("div", {}, element("h2", { class: "section-title" }, "Outbox"), subline),
    element("div", { class: "panels" }, waitingTable.node, failedTable.node),
  );
  let dueAtMs = 0;

  const render = (status) => {
    node.hidden = !status.configured;
    const problems = status.configured ? problemsOf(status) : [];
    renderWhenChanged(alert, problems, () => problems.map((text) => element("li", {}, text)));
    alert.hidden = problems.length === 0;
    const relay = status.relayNodeId === null ? "No node relays" : `Node ${status.relayNodeId} relays`;
    setText(subline, status.database === null ? relay : `${relay} from ${status.database}`);
    waitingTable.show(status.waiting);
    failedTable.show(status.failed);
  };

  // It has its own request, because that waits for other nodes and the database, and must not delay the rest of the page.
  const show = async ({ cluster, ready, link }) => {
    if (cluster === null || ready?.ready !== true || link !== "live" || performance.now() < dueAtMs) return;
    dueAtMs = Number.POSITIVE_INFINITY;
    try {
      render((await sendForJson("/admin/outbox", { signal, timeoutMs: TIMEOUT_MS })).value);
    } catch (error) {
      setText(subline, `Not up to date: ${errorMessage(error)}`);
    }
    dueAtMs = performance.now() + (node.hidden ? UNCONFIGURED_POLL_MS : POLL_MS);
  };
  return { node, alert, show };
}

function problemsOf({ problem, nodesWithoutOutbox }) {
  return [
    ...(problem === null ? [] : [`The outbox has a problem: ${problem}`]),
    ...nodesWithoutOutbox.map((nodeId) => `Node ${nodeId} has no --outbox. Give it to every node, because only the lease holder relays.`),
  ];
}

function makeWaitingTable() {
  const body = element("tbody");
  const panel = tablePanel("Waiting rows", ["Stream", "Rows", "Oldest"], body);
  const show = (waiting) => {
    if (waiting === null) return panel.showEmpty(UNREAD);
    const shown = waiting.streams.slice(0, ROWS_MAX);
    renderWhenChanged(body, waiting, () => [
      ...shown.map(({ stream, count, oldestAgeMs, reason }) => row(stream, reason, count, waiting.complete, ageCell(oldestAgeMs))),
      ...totalRow(waiting, waiting.streamCount > shown.length),
    ]);
    panel.showEmpty(waiting.count === 0 ? noneText("No row is waiting.", waiting) : null);
  };
  return { node: panel.node, show };
}

function makeFailedTable() {
  const body = element("tbody");
  const panel = tablePanel("Failed rows", ["Stream", "Rows", "Ids"], body);
  const retry = element("div", { class: "outbox-retry" });
  panel.node.append(retry);
  const show = (failed) => {
    const retrySql = failed === null || failed.count === 0 ? null : failed.retrySql;
    renderWhenChanged(retry, retrySql, () =>
      retrySql === null ? [] : [element("p", { class: "hint" }, "Fix the cause, and send them again:"), makeCommandBox(retrySql)],
    );
    if (failed === null) return panel.showEmpty(UNREAD);
    const shown = failed.errors.slice(0, ROWS_MAX);
    renderWhenChanged(body, failed, () => [
      ...shown.map(({ stream, error, count, ids }) => row(stream, error, count, failed.complete, idsCell(ids, count))),
      ...totalRow(failed, failed.errorCount > shown.length),
    ]);
    panel.showEmpty(failed.count === 0 ? noneText("No row has failed.", failed) : null);
  };
  return { node: panel.node, show };
}

function row(stream, note, count, isComplete, lastCell) {
  return element(
    "tr",
    {},
    element(
      "th",
      { scope: "row", class: "wrap" },
      element("span", { class: "mono" }, stream || NO_VALUE),
      note === null ? null : element("p", { class: "row-note" }, note),
    ),
    element("td", { class: "number" }, `${isComplete ? "" : "≥ "}${formatCount(count)}`),
    lastCell,
  );
}

function totalRow({ count, complete }, hasOmitted) {
  if (complete && !hasOmitted) return [];
  const total = `${complete ? "" : "At least "}${formatNumberOf(count, "row")} in all.`;
  return [element("tr", {}, element("td", { colspan: "3" }, hasOmitted ? `${total} pico outbox status lists more.` : total))];
}

function noneText(certain, { complete }) {
  return complete ? certain : "None among the oldest and newest rows.";
}

function ageCell(ageMs) {
  return element("td", { class: "number" }, formatDuration(ageMs));
}

function idsCell(ids, count) {
  return element("td", {}, [...ids, ...(count > ids.length ? ["…"] : [])].join(", "));
}
