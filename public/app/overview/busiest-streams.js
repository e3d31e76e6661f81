/** The overview's table of the streams with the most appends in the cluster. */
import { element, renderWhenChanged } from "../dom.js";
import { formatBytes, formatCompact, NO_VALUE } from "../format.js";
import { tablePanel } from "../pages/table-panel.js";
import { groupHref, queueHref, streamHref } from "../routes.js";

/** These begin the names of the hidden streams that hold the state of a group and of a queue. */
const GROUP_PREFIX = "group ";
const QUEUE_PREFIX = "queue ";

export function makeBusiestStreams() {
  const body = element("tbody");
  const panel = tablePanel("Busiest streams", ["Stream", "Node", "Records/s", "Bytes/s"], body, "busiest-table");
  const show = ({ cluster }) => {
    if (cluster === null) return;
    const streams = cluster.busiestStreams;
    renderWhenChanged(body, streams, () => streams.map(streamRow));
    panel.showEmpty(streams.length === 0 ? "No appends in the last 10 s." : null);
  };
  return { node: panel.node, show };
}

/** A client's stream begins with a slash. Of the hidden ones, only a group's and a queue's have a page. */
export function hrefOf(name) {
  if (name.startsWith(GROUP_PREFIX)) return groupHref(name.slice(GROUP_PREFIX.length));
  if (name.startsWith(QUEUE_PREFIX)) return queueHref(name.slice(QUEUE_PREFIX.length));
  return name.startsWith("/") ? streamHref(name) : null;
}

function streamRow({ name, topic, nodeId, appendRecordsPerSec, appendBytesPerSec }) {
  const href = hrefOf(topic?.name ?? name);
  const numbers = [String(nodeId ?? NO_VALUE), formatCompact(appendRecordsPerSec), formatBytes(appendBytesPerSec)];
  return element(
    "tr",
    {},
    element("th", { scope: "row", class: "mono" }, href === null ? name : element("a", { href }, name)),
    numbers.map((text) => element("td", { class: "number" }, text)),
  );
}
