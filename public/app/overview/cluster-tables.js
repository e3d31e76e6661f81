/** The overview's cluster tables: nodes, pending transfers, and recent failovers and moves. */
import { element, renderWhenChanged, setText } from "../dom.js";
import {
  formatAge,
  formatBytes,
  formatCompact,
  formatCount,
  formatDuration,
  formatInstant,
  formatNumberOf,
  formatPercent,
  NO_VALUE,
} from "../format.js";
import { tablePanel } from "../pages/table-panel.js";

/** Requests are not sent to a node that has missed heartbeats for this long. */
const UNRESPONSIVE_MS = 2000;

const STAT_COLUMNS = ["Heartbeat", "Epoch", "Slots", "Records/s", "Bytes/s", "Streams", "Incoming", "Not uploaded"];

export function makeNodes() {
  const body = element("tbody");
  const panel = tablePanel("Nodes", ["Id", "Address", "State", ...STAT_COLUMNS], body, "nodes-table");
  const omittedNote = element("p", { class: "empty-line", hidden: true });
  panel.node.append(omittedNote);
  const show = ({ nodes, nodeCount, areNodesLimited, denials }) => {
    if (denials.has("nodes")) panel.showEmpty(denials.get("nodes"));
    if (nodes === null) return;
    // A node's own count includes partitions and internal streams, so it would contradict the tile "Streams".
    const ownedCount = nodes.reduce((sum, { openingCount }) => sum + openingCount, 0);
    const shareOf = ({ openingCount }) => (ownedCount === 0 ? NO_VALUE : formatPercent(openingCount / ownedCount));
    const rows = nodes.map((node) => [node, stateOf(node, areNodesLimited), heartbeatText(node), shareOf(node)]);
    const shown = rows.map(([{ heartbeatAgeMs, appliedIndex, ...rest }, state, heartbeat]) => [rest, state, heartbeat]);
    renderWhenChanged(body, shown, () => rows.map(nodeRow));
    panel.showEmpty(nodes.length === 0 ? "No node is registered yet." : null);
    omittedNote.hidden = nodeCount <= nodes.length;
    setText(omittedNote, `and ${formatNumberOf(nodeCount - nodes.length, "more node")}`);
  };
  return { node: panel.node, show };
}

function nodeRow([node, { state, label }, heartbeat, share]) {
  const numbers = [
    heartbeat,
    String(node.nodeEpoch),
    formatCount(node.slots),
    formatCompact(node.appendRecordsPerSec),
    formatBytes(node.appendBytesPerSec),
    share,
    formatCount(node.placedCount),
    formatBytes(node.backlogBytes),
  ];
  return element(
    "tr",
    {},
    element(
      "th",
      { scope: "row", class: "number" },
      String(node.nodeId),
      node.local ? element("span", { class: "tag" }, "this node") : null,
      node.zone ? element("span", { class: "tag", title: "Zone" }, node.zone) : null,
    ),
    element("td", { class: "mono", "data-cell": "address" }, node.advertisedAddress ?? NO_VALUE),
    element("td", { "data-cell": "state" }, element("span", { class: "tag", "data-state": state }, label)),
    numbers.map((text, at) => element("td", { class: "number", "data-label": STAT_COLUMNS[at] }, text)),
  );
}

/** Returns a node's status colour and label. */
export function stateOf({ state, heartbeatAgeMs, recoveringNode, slots, openingCount, unreachableFrom = [] }, isLimited = false) {
  if (state === "fenced") return { state: "bad", label: "being recovered" };
  if (state !== "live") return { state: "quiet", label: state };
  if (heartbeatAgeMs !== null && heartbeatAgeMs >= UNRESPONSIVE_MS) return { state: "warn", label: "unresponsive" };
  if (unreachableFrom.length === 1) return { state: "bad", label: `unreachable from node ${unreachableFrom[0]}` };
  if (unreachableFrom.length > 1) return { state: "bad", label: `unreachable from ${unreachableFrom.length} nodes` };
  if (recoveringNode !== null) return { state: "warn", label: `recovering node ${recoveringNode}` };
  if (slots > 0) return { state: "good", label: "live" };
  // The node may still have streams that the token does not cover.
  if (isLimited) return { state: "warn", label: "takes no streams" };
  // If the node is stopped before it is drained, its remaining streams need a takeover.
  return { state: "warn", label: openingCount === 0 ? "drained" : "draining" };
}

/** Heartbeats are sent every second, so a more precise age would mean nothing. */
function heartbeatText({ heartbeatAgeMs }) {
  if (heartbeatAgeMs === null) return NO_VALUE;
  return heartbeatAgeMs < UNRESPONSIVE_MS ? "just now" : formatAge(heartbeatAgeMs);
}

export function makeTransfers(allClear) {
  const body = element("tbody");
  const panel = tablePanel("Pending transfers", ["Stream id", "From node", "To node"], body);
  panel.showEmpty(null);
  const setEmpty = allClear.standFor(panel.node, "pending transfers");
  const show = ({ cluster }) => {
    if (cluster === null) return;
    const transfers = cluster.pendingTransfers;
    renderWhenChanged(body, transfers, () =>
      transfers.map(({ streamId, fromNode, toNode }) =>
        element(
          "tr",
          {},
          [streamId, fromNode ?? NO_VALUE, toNode].map((value) => element("td", { class: "number" }, String(value))),
        ),
      ),
    );
    setEmpty(transfers.length === 0, { isAllChecked: cluster.registered });
  };
  return { node: panel.node, show };
}

export function makeHistory(allClear) {
  const body = element("tbody");
  const panel = tablePanel("Recent failovers and moves", ["Time", "Event"], body);
  panel.showEmpty(null);
  const setEmpty = allClear.standFor(panel.node, "failovers", { isSinceStartup: true });
  const show = ({ cluster }) => {
    if (cluster === null) return;
    const events = historyOf(cluster);
    renderWhenChanged(body, events, () =>
      events.map(({ atMs, label, state }) =>
        element(
          "tr",
          {},
          element("td", { class: "number" }, formatInstant(atMs)),
          element("td", {}, element("span", { class: "dot", "data-state": state, role: "img", "aria-label": state }), label),
        ),
      ),
    );
    setEmpty(events.length === 0, { isAllChecked: cluster.registered });
  };
  return { node: panel.node, show };
}

/** Merges failovers and moves into one list, newest first. */
export function historyOf({ failovers, moves, isLimited = false }) {
  const events = [
    ...failovers.map((event) => ({
      atMs: event.fencedAtMs,
      label: failoverText(event, isLimited),
      state: event.recoveredAtMs === null ? "bad" : "good",
    })),
    ...moves.map(({ fromNode, toNode, streamCount, lastAtMs }) => ({
      atMs: lastAtMs,
      label: `${formatNumberOf(streamCount, "stream")} moved from node ${fromNode} to node ${toNode}`,
      state: "quiet",
    })),
  ];
  return events.sort((left, right) => right.atMs - left.atMs);
}

function failoverText({ nodeId, streamCount, fencedByNode, fencedAtMs, recoveredAtMs, heirNode }, isLimited) {
  const isRestart = fencedByNode === nodeId;
  const cause = isRestart
    ? `Node ${nodeId} was restarted after a crash`
    : `Node ${nodeId} stopped responding and was fenced by node ${fencedByNode}`;
  const streams = isLimited ? "its streams" : formatNumberOf(streamCount, "stream");
  if (recoveredAtMs === null) return `${cause}; ${streams} being recovered`;
  const by = heirNode === null ? "" : ` by node ${heirNode}`;
  return `${cause}; ${streams} recovered${by} in ${formatDuration(Math.max(0, recoveredAtMs - fencedAtMs))}`;
}
