/** The overview's table of the streams with the most appends in the cluster. */
import { element, renderWhenChanged } from "../dom.js";
import { formatBytes, formatCompact, NO_VALUE } from "../format.js";
import { tablePanel } from "../pages/table-panel.js";
import { streamHref } from "../routes.js";

export function makeBusiestStreams() {
  const body = element("tbody");
  const panel = tablePanel("Busiest streams", ["Stream", "Node", "Records/s", "Bytes/s"], body, "busiest-table");
  const show = (feed) => {
    if (feed.cluster === null) return;
    const streams = feed.cluster.busiestStreams;
    renderWhenChanged(body, streams, () => streams.map(streamRow));
    panel.showEmpty(streams.length === 0 ? emptyText(feed) : null);
  };
  return { node: panel.node, show };
}

/** A node reports only its busiest streams, which may all be hidden ones. */
function emptyText({ nodes, isConfined }) {
  if (isConfined) return "None of your streams is among the busiest of the last 10 s.";
  if (nodes === null) return "No stream was reported as busy in the last 10 s.";
  const rates = nodes.filter(({ state }) => state === "live").map(({ appendRecordsPerSec }) => appendRecordsPerSec);
  if (rates.length === 0 || rates.includes(null)) return "None known: a node has not reported its appends.";
  return rates.some((rate) => rate > 0) ? "No stream stands out in the last 10 s." : "No appends in the last 10 s.";
}

function streamRow({ name, topic, nodeId, appendRecordsPerSec, appendBytesPerSec }) {
  const numbers = [String(nodeId ?? NO_VALUE), formatCompact(appendRecordsPerSec), formatBytes(appendBytesPerSec)];
  return element(
    "tr",
    {},
    element("th", { scope: "row", class: "mono" }, element("a", { href: streamHref(topic?.name ?? name) }, name)),
    numbers.map((text) => element("td", { class: "number" }, text)),
  );
}
