/** Polls the warnings of all nodes, and has the overview's alert about the other nodes. The feed tells of this node's own state. */
import { element, renderWhenChanged } from "../dom.js";
import { POLL_MS } from "../node-feed.js";
import { errorMessage, sendForJson } from "../requests.js";

/** `onReport` gets `{ nodes, silentNodes, isLimited, problem }`. After a failed request, only the `problem` has anything. */
export function makeClusterWarnings(signal, onReport) {
  const alert = element("ul", { class: "alert nodes-alert", role: "alert", hidden: true });
  let dueAtMs = 0;

  // It has its own request, because that waits for other nodes, and must not delay the rest of the page.
  const show = async ({ cluster, ready, link }) => {
    if (cluster === null || ready?.ready !== true || link !== "live" || performance.now() < dueAtMs) return;
    dueAtMs = Number.POSITIVE_INFINITY;
    const report = await sendForJson("/admin/warnings", { signal }).then(
      ({ value }) => ({ ...value, problem: null }),
      (error) => ({ nodes: [], silentNodes: [], isLimited: false, problem: errorMessage(error) }),
    );
    dueAtMs = performance.now() + POLL_MS / 2;
    if (signal.aborted) return;
    const lines = [
      ...report.silentNodes.map((nodeId) => `Node ${nodeId} did not report, so this page lacks its warnings and failing subscriptions.`),
      ...report.nodes.filter(({ nodeId }) => nodeId !== cluster.nodeId).flatMap(troubleOf),
    ];
    renderWhenChanged(alert, lines, () => lines.map((line) => element("li", {}, line)));
    alert.hidden = lines.length === 0;
    onReport(report);
  };
  return { alert, show };
}

function troubleOf({ nodeId, isStalled, failingLoops }) {
  return [
    ...(isStalled ? [`Node ${nodeId} is rejecting appends: its write-ahead log is stalled or full.`] : []),
    ...failingLoops.map(
      ({ name, lastError }) => `On node ${nodeId}, the background loop "${name.replaceAll("_", " ")}" is failing: ${lastError}`,
    ),
  ];
}

/** Returns the reports of the other nodes, after that of this node, for which the feed has the later one. */
export function withThisNode(report, { cluster, activity }) {
  if (cluster === null || activity === null) return [];
  const own = { nodeId: cluster.nodeId, errors: activity.errors, subscriptions: activity.subscriptions, outage: activity.outage };
  return [own, ...(report?.nodes ?? []).filter(({ nodeId }) => nodeId !== own.nodeId)];
}
