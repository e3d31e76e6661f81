/** The overview page: the node's health, traffic and components. */
import { element, setState, setText } from "../dom.js";
import { formatAge } from "../format.js";
import { nodeState } from "../status-bar.js";
import { makeBusiestStreams } from "./busiest-streams.js";
import { makeHistory, makeNodes, makeTransfers } from "./cluster-tables.js";
import { makeErrors } from "./errors.js";
import { makeLoops } from "./loops.js";
import { makeThisNode } from "./this-node.js";
import { HEALTH, makeTiles, STATS } from "./tiles.js";
import { makeCharts } from "./traffic-charts.js";

export function showOverview(root, _route, { feed, signal }) {
  const headline = element("p", { class: "headline" });
  const subline = element("p", { class: "subline" });
  const health = makeTiles(HEALTH);
  const stats = makeTiles(STATS);
  const charts = makeCharts(signal);
  const tables = {
    busiest: makeBusiestStreams(),
    loops: makeLoops(),
    nodes: makeNodes(),
    transfers: makeTransfers(),
    history: makeHistory(),
    errors: makeErrors(),
    thisNode: makeThisNode(),
  };
  const { busiest, loops, nodes, transfers, history, errors, thisNode } = tables;
  root.append(
    element("div", { class: "page-head" }, element("h1", { tabindex: "-1" }, "Overview"), headline, subline),
    element("section", { class: "tiles", "aria-label": "Health" }, health.nodes),
    element(
      "section",
      { class: "charts", "aria-label": "Traffic in the last ten minutes" },
      charts.map(({ node }) => node),
    ),
    busiest.node,
    element("section", { class: "tiles small-tiles fact-tiles", "aria-label": "Statistics" }, stats.nodes),
    element(
      "div",
      { class: "panels" },
      element("div", { class: "panel-column" }, loops.node),
      element("div", { class: "panel-column" }, errors.node, thisNode.node),
    ),
    nodes.node,
    transfers.node,
    history.node,
  );
  const show = () => {
    const { state, long } = nodeState(feed);
    setState(headline, state);
    setText(headline, long);
    setText(subline, sublineOf(feed));
    health.show(feed);
    stats.show(feed);
    if (feed.activity !== null && feed.link !== "stale")
      for (const chart of charts) chart.show(feed.activity.samples, feed.nodeNowMs, feed.activity.startedAtMs);
    for (const table of Object.values(tables)) table.show(feed);
  };
  feed.listenToAll(show, signal);
  show();
  return { title: "Overview" };
}

function sublineOf({ cluster, activity, nodeNowMs }) {
  const parts = [];
  if (cluster !== null) parts.push(`Cluster ${cluster.clusterId}, node ${cluster.nodeId}`);
  if (activity !== null) parts.push(`started ${formatAge(nodeNowMs - activity.startedAtMs)}`);
  return parts.join(" · ");
}
