/** The overview page: the node's health, traffic and components. */
import { makeChart } from "../charts.js";
import { element, renderWhenChanged, setState, setText } from "../dom.js";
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
import { scrubSummary } from "../scrub-summary.js";
import { nodeState } from "../status-bar.js";
import { makeBusiestStreams } from "./busiest-streams.js";
import { makeHistory, makeNodes, makeTransfers } from "./cluster-tables.js";
import { makeErrors, makeLoops } from "./overview-tables.js";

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

/** Each tile is a label and a function of the feed that returns `{ value, note, share?, state? }`, or null before data arrives. */
const HEALTH = [
  [
    "Write-ahead log",
    ({ activity }) => {
      if (activity === null) return null;
      const { walBytes, walBytesMax, isStalled } = activity.backlog;
      const tile = usageTile(walBytes, walBytesMax);
      return isStalled ? { ...tile, state: "bad", note: "stalled: appends are rejected" } : tile;
    },
  ],
  [
    "Waiting for upload",
    ({ activity }) => {
      if (activity === null) return null;
      const { unuploadedBytes, walBytesMax, oldestAgeMs } = activity.backlog;
      const tile = usageTile(unuploadedBytes, walBytesMax);
      return oldestAgeMs === null ? tile : { ...tile, note: `${tile.note}, oldest ${formatDuration(oldestAgeMs)}` };
    },
  ],
  [
    "Command log",
    (feed) => {
      if (feed.activity === null) return null;
      const { appliedIndex, lastAppliedAtMs, unapplied } = feed.activity.log;
      const age = lastAppliedAtMs === null ? "nothing applied yet" : `last applied ${formatAge(feed.nodeNowMs - lastAppliedAtMs)}`;
      const behind = unapplied > 0 ? `${formatNumberOf(unapplied, "row")} behind, ` : "";
      return { value: `#${formatCount(appliedIndex)}`, note: `${behind}${age}` };
    },
  ],
  [
    "Rejected or failed",
    ({ activity }) => {
      if (activity === null) return null;
      const rejected = sumOf(activity.samples, "refused");
      const failed = sumOf(activity.samples, "failed");
      const note =
        rejected + failed === 0 ? "in the last 10 min" : `${formatCount(rejected)} rejected, ${formatCount(failed)} failed in 10 min`;
      return { value: formatCount(rejected + failed), note, state: failed > 0 ? "bad" : rejected > 0 ? "warn" : "good" };
    },
  ],
];

function usageTile(bytes, bytesMax) {
  if (bytesMax === 0) return { value: formatBytes(bytes), note: "not accepting appends yet" };
  const share = bytes / bytesMax;
  const state = share >= 0.9 ? "bad" : share >= 0.7 ? "warn" : "good";
  return { value: formatBytes(bytes), note: `${formatPercent(share)} of ${formatBytes(bytesMax)}`, share, state };
}

function sumOf(samples, member) {
  return samples.reduce((sum, sample) => sum + sample[member], 0);
}

/** The small tiles: cluster-wide values first, then this node's own. */
const STATS = [
  ["Cluster", ({ cluster }) => cluster && { value: cluster.clusterId, note: "cluster id" }],
  ["Node", ({ cluster }) => cluster && { value: String(cluster.nodeId), note: "node id" }],
  ["Applied index", ({ cluster }) => cluster && { value: formatCount(cluster.appliedIndex), note: "of the command log" }],
  ["Streams", ({ cluster, activity }) => cluster && { value: formatCount(cluster.streamCount), note: streamsNote(cluster, activity) }],
  ["Objects", ({ cluster }) => cluster && { value: formatCount(cluster.objectCount), note: objectNote(cluster) }],
  ["Maintenance", ({ cluster }) => cluster && { value: leaseRole(cluster.leaseHolder), note: "this node's lease role" }],
  [
    "Live readers",
    ({ activity }) =>
      activity && {
        value: formatCount(activity.readers.longPoll + activity.readers.sse),
        note: `${formatCount(activity.readers.sse)} SSE, ${formatCount(activity.readers.longPoll)} long poll`,
      },
  ],
  ["Event loop delay", ({ activity }) => activity && loopDelay(activity.samples)],
  ["Memory", ({ activity }) => activity && { value: formatBytes(activity.memory.residentBytes), note: "resident" }],
  ["Record cache", ({ activity }) => activity && cacheTile(activity.caches.log)],
];

function streamsNote({ topicCount, segmentCount }, activity) {
  if (topicCount > 0) return `${formatCount(segmentCount)} of them in ${formatNumberOf(topicCount, "topic")}`;
  return activity === null ? "\u00a0" : `${formatCount(activity.streams.open)} in use here`;
}

function loopDelay(samples) {
  const worst = Math.max(0, ...samples.map(({ eventLoopDelayMs }) => eventLoopDelayMs));
  return {
    value: formatDuration(samples.at(-1)?.eventLoopDelayMs),
    note: `at most ${formatDuration(worst)}`,
    state: samples.at(-1)?.eventLoopDelayMs > 500 ? "warn" : "quiet",
  };
}

function cacheTile({ bytes, hits, misses }) {
  const share = hits + misses === 0 ? "no lookups yet" : `${formatPercent(hits / (hits + misses))} hit rate`;
  return { value: formatBytes(bytes), note: share };
}

function objectNote({ levels }) {
  const bytes = (levels ?? []).reduce((sum, level) => sum + level.bytes, 0);
  return `${formatBytes(bytes)} stored`;
}

function leaseRole(isHolder) {
  if (isHolder === null) return NO_VALUE;
  return isHolder ? "Holder" : "Standby";
}

function makeTiles(definitions) {
  const tiles = definitions.map(([label, read]) => {
    const value = element("p", { class: "tile-value" }, NO_VALUE);
    const note = element("p", { class: "tile-note" }, "\u00a0");
    const meter = element("div", { class: "meter", role: "meter", "aria-label": label, "aria-valuemin": "0", "aria-valuemax": "100" });
    meter.hidden = true;
    const node = element("div", { class: "panel tile" }, element("h2", {}, label), value, note, meter);
    const show = (feed) => {
      const now = read(feed);
      if (now === null) return;
      setText(value, now.value);
      value.title = now.value;
      setText(note, now.note);
      setState(node, now.state ?? "quiet");
      meter.hidden = now.share === undefined;
      if (now.share === undefined) return;
      const percent = Math.min(100, Math.round(now.share * 1000) / 10);
      meter.setAttribute("aria-valuenow", String(percent));
      // Give a non-zero value a visible minimum width.
      meter.style.setProperty("--share", `${now.share > 0 ? Math.max(percent, 0.6) : 0}%`);
    };
    return { node, show };
  });
  const show = (feed) => {
    for (const tile of tiles) tile.show(feed);
  };
  return { nodes: tiles.map(({ node }) => node), show };
}

function makeCharts(signal) {
  const rate = (member) => (sample) => (sample.spanMs > 0 ? (sample[member] * 1000) / sample.spanMs : null);
  const appendColor = "--series-append";
  const readColor = "--series-read";
  const pair = (title, members, format, isBinary = false) =>
    makeChart({
      title,
      format: (value) => (value === null || value === undefined ? NO_VALUE : format(value)),
      series: members.map(([label, color, value]) => ({ label, color, value })),
      isBinary,
      signal,
    });
  const latency = (title, kind) =>
    pair(
      title,
      [
        ["p50", "--series-p50", (sample) => sample[`${kind}P50Ms`]],
        ["p99", "--series-p99", (sample) => sample[`${kind}P99Ms`]],
      ],
      formatDuration,
    );
  return [
    pair(
      "Records per second",
      [
        ["appended", appendColor, rate("appendRecords")],
        ["read", readColor, rate("readRecords")],
      ],
      formatCompact,
    ),
    pair(
      "Bytes per second",
      [
        ["appended", appendColor, rate("appendBytes")],
        ["read", readColor, rate("readBytes")],
      ],
      formatBytes,
      true,
    ),
    latency("Append latency", "append"),
    latency("Read latency", "read"),
  ];
}

/** The panel for details that have no tile. */
function makeThisNode() {
  const list = element("dl", { class: "facts" });
  const node = element("section", { class: "panel" }, element("h2", {}, "This node"), list);
  const show = ({ cluster, activity }) => {
    if (cluster === null) return;
    const { snapshot } = cluster;
    const rows = [
      ["Stream listener", cluster.advertisedAddress],
      ["Node epoch", String(cluster.nodeEpoch)],
      ["Registered", cluster.registered ? "yes" : "no"],
      ["Objects to delete", gcText(cluster.gc)],
      [
        "Last snapshot",
        snapshot.taken === 0 ? "none since startup" : `${formatInstant(snapshot.lastAtMs)}, ${formatBytes(snapshot.lastBytes)}`,
      ],
      ["Last scrub", scrubSummary(cluster.scrub)],
      ["Uploads", uploadText(activity)],
      ["Block cache", activity === null ? NO_VALUE : blockCacheText(activity.caches.block)],
    ];
    renderWhenChanged(list, rows, () => rows.map(([term, value]) => element("div", {}, element("dt", {}, term), element("dd", {}, value))));
  };
  return { node, show };
}

function gcText({ backlog, heldUntilMs, refused, refusedSegments, refusedSinceMs, lastRefusal }) {
  const waiting = `${formatCount(backlog)}${heldUntilMs === null ? "" : `, on hold until ${formatInstant(heldUntilMs)}`}`;
  const segments = refusedSegments === 0 ? "" : `; failed to delete ${formatNumberOf(refusedSegments, "WAL segment")}`;
  if (lastRefusal === null) return `${waiting}${segments}`;
  const { code, key } = lastRefusal;
  const objects = `${formatCount(refused)} rejected by the store since ${formatInstant(refusedSinceMs)}, last ${key}: ${code}`;
  return `${waiting}, ${objects}${segments}`;
}

function uploadText(activity) {
  if (activity === null) return NO_VALUE;
  const { count, bytes, failures } = activity.uploads;
  const failed = failures > 0 ? `, ${formatNumberOf(failures, "failure")}` : "";
  return count === 0 ? `none since startup${failed}` : `${formatNumberOf(count, "upload")}, ${formatBytes(bytes)}${failed}`;
}

function blockCacheText({ bytes, bytesMax }) {
  return `${formatBytes(bytes)} of ${formatBytes(bytesMax)}`;
}
