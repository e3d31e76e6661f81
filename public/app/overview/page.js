/** The overview page: problems and traffic first, then the cluster, then the node's components. */

import { element, setState, setText } from "../dom.js";
import { formatAge } from "../format.js";
import { deniedNotice } from "../pages/page-parts.js";
import { nodeState } from "../status-bar.js";
import { makeAllClear } from "./all-clear.js";
import { makeBacklogs } from "./backlogs.js";
import { makeBusiestStreams } from "./busiest-streams.js";
import { makeHistory, makeNodes, makeTransfers } from "./cluster-tables.js";
import { makeClusterWarnings } from "./cluster-warnings.js";
import { makeErrors } from "./errors.js";
import { makeJobTotals } from "./job-totals.js";
import { makeLargestStreams } from "./largest-streams.js";
import { makeLoops } from "./loops.js";
import { makeMemoryNotice } from "./memory-notice.js";
import { makeMisfits } from "./misfits.js";
import { makeOutage } from "./outage.js";
import { makeOutbox } from "./outbox.js";
import { makeRecentActs } from "./recent-acts.js";
import { makeSubscriptions } from "./subscriptions.js";
import { makeThisNode } from "./this-node.js";
import { makeTiles, STATS, STORAGE, SUMMARY } from "./tiles.js";
import { makeCharts } from "./traffic-charts.js";
import { makeTransactions } from "./transactions.js";

const LIMITED =
  "Your token covers only some streams, so the queues, groups and acts of the others are left out. So are the totals of all streams.";

export function showOverview(root, _route, { feed, signal }) {
  const headline = element("p", { class: "headline" });
  const subline = element("p", { class: "subline" });
  const denied = deniedNotice("");
  const summary = makeTiles(SUMMARY);
  const storage = makeTiles(STORAGE);
  const stats = makeTiles(STATS);
  const charts = makeCharts(signal);
  const jobs = makeJobTotals();
  const allClear = makeAllClear();
  const backlogs = makeBacklogs({ feed, signal }, allClear, jobs.show);
  const setTokenGap = allClear.addGap();
  let report = null;
  const warnings = makeClusterWarnings(signal, (latest) => {
    report = latest;
    show();
  });
  const tables = {
    warnings,
    busiest: makeBusiestStreams(),
    loops: makeLoops(),
    nodes: makeNodes(),
    transfers: makeTransfers(allClear),
    history: makeHistory(allClear),
    errors: makeErrors(allClear),
    thisNode: makeThisNode(),
    subscriptions: makeSubscriptions(),
    misfits: makeMisfits(),
    transactions: makeTransactions(signal),
    memory: makeMemoryNotice(signal),
    outbox: makeOutbox(signal),
    acts: makeRecentActs(signal, allClear),
  };
  const { busiest, loops, nodes, transfers, history, errors, thisNode, subscriptions, transactions, outbox } = tables;
  const traffic = element(
    "section",
    { class: "charts", "aria-label": "Traffic in the last ten minutes" },
    charts.map(({ node }) => node),
  );
  const sections = [
    element("section", { class: "tiles", "aria-label": "Summary" }, summary.nodes),
    element("div", { class: "panel-column overview-row" }, jobs.node, allClear.node),
    traffic,
    element("div", { class: "panels overview-row" }, backlogs),
    element("div", { class: "panels overview-row" }, busiest.node, errors.node),
    element("div", { class: "panel-column overview-row" }, transactions.node, outbox.node, tables.acts.node),
    element("h2", { class: "section-title" }, "Cluster"),
    nodes.node,
    element("div", { class: "panels overview-row" }, history.node, transfers.node),
    element("h2", { class: "section-title" }, "Storage and internals"),
    element("section", { class: "tiles storage-tiles", "aria-label": "Storage" }, storage.nodes),
    makeLargestStreams(signal),
    element("section", { class: "tiles small-tiles fact-tiles", "aria-label": "Statistics" }, stats.nodes),
    element("div", { class: "panels" }, thisNode.node, loops.node),
  ];
  const head = element("div", { class: "page-head" }, element("h1", { tabindex: "-1" }, "Overview"), headline, subline);
  const outage = makeOutage([warnings, tables.memory, loops, subscriptions, tables.misfits, outbox].map(({ alert }) => alert));
  root.append(head, denied, outage.node, ...sections);
  const show = () => {
    const { state, long } = nodeState(feed);
    setState(headline, state);
    setText(headline, long);
    setText(subline, sublineOf(feed));
    // One permission covers everything but the nodes.
    denied.hidden = !feed.denials.has("cluster");
    setText(denied, feed.denials.get("cluster") ?? "");
    for (const section of sections) section.hidden = !denied.hidden && section !== nodes.node;
    traffic.hidden ||= feed.isConfined;
    for (const tiles of [summary, storage, stats]) tiles.show(feed);
    if (feed.activity !== null && !feed.isConfined && feed.link !== "stale")
      for (const chart of charts) chart.show(feed.activity.samples, feed.nodeNowMs, feed.activity.startedAtMs);
    for (const table of Object.values(tables)) table.show(feed, report);
    outage.show(feed, report);
    setTokenGap(feed.isConfined && denied.hidden ? LIMITED : null);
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
