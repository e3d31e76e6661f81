/** The overview's tiles. */
import { element, setState, setText } from "../dom.js";
import { formatAge, formatBytes, formatCompact, formatCount, formatDuration, formatNumberOf, formatPercent, NO_VALUE } from "../format.js";
import { ACTIVITY_MS } from "../node-feed.js";

/** A rate is the average of this many samples. */
const RATE_SAMPLES = 5;
/** A disk is low once less than this share is left for new data, as in the alert `PicoDiskLow`. */
const DISK_LOW_SHARE = 0.1;
const OF_ALL_STREAMS = "of all streams";

/**
 * Each tile is a label and a function of the feed that returns `{ value, note, share?, state? }`, or null before data arrives. A third member
 * marks a total of all streams, which a token that covers only some does not get.
 */
export const SUMMARY = [
  ["Streams", ({ cluster }) => cluster && streamsTile(cluster)],
  ["Records appended", ({ activity }) => activity && appendTile(activity)],
  [
    "Live readers",
    ({ activity }) =>
      activity && {
        value: formatCount(activity.readers.longPoll + activity.readers.sse),
        note: `${formatCount(activity.readers.sse)} SSE, ${formatCount(activity.readers.longPoll)} long poll`,
      },
    OF_ALL_STREAMS,
  ],
  [
    "Rejected or failed",
    ({ activity }) => {
      if (activity === null) return null;
      const rejected = sumOf(activity.samples, "refused");
      const failed = sumOf(activity.samples, "failed");
      const period = activity.nowMs - activity.startedAtMs < ACTIVITY_MS ? "since startup" : "in the last 10 min";
      const note = rejected + failed === 0 ? period : `${formatCount(rejected)} rejected, ${formatCount(failed)} failed ${period}`;
      return { value: formatCount(rejected + failed), note, state: failed > 0 ? "bad" : rejected > 0 ? "warn" : "good" };
    },
    OF_ALL_STREAMS,
  ],
];

export const STORAGE = [
  ["Disk space", ({ activity }) => activity && diskTile(activity.disks)],
  ["Stored", ({ cluster }) => cluster && storedTile(cluster), OF_ALL_STREAMS],
  ["Store requests", ({ activity }) => activity && storeTile(activity.samples), OF_ALL_STREAMS],
  [
    "Write-ahead log",
    ({ activity }) => {
      if (activity === null) return null;
      const { walBytes, walBytesMax, isStalled } = activity.backlog;
      const tile = usageTile(walBytes, walBytesMax);
      return isStalled ? { ...tile, state: "bad", note: "stalled: appends are rejected" } : tile;
    },
    OF_ALL_STREAMS,
  ],
  [
    "Waiting for upload",
    ({ activity }) => {
      if (activity === null) return null;
      const { unuploadedBytes, walBytesMax, oldestAgeMs } = activity.backlog;
      const tile = usageTile(unuploadedBytes, walBytesMax);
      return oldestAgeMs === null ? tile : { ...tile, note: `${tile.note}, oldest ${formatDuration(oldestAgeMs)}` };
    },
    OF_ALL_STREAMS,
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
];

/** Shows the disk with the least space left. */
function diskTile(disks) {
  const [disk] = disks.toSorted((left, right) => left.availableBytes - right.availableBytes);
  if (disk === undefined) return { value: NO_VALUE, note: "this node reports no local disk" };
  const { path, availableBytes, totalBytes, isRejectingAppends } = disk;
  if (availableBytes === 0)
    return { value: "Full", note: isRejectingAppends ? `${path}: appends are rejected` : path, share: 1, state: "bad" };
  const leftShare = availableBytes / totalBytes;
  const state = leftShare < DISK_LOW_SHARE ? "warn" : "good";
  return { value: formatBytes(availableBytes), note: `left of ${formatBytes(totalBytes)} at ${path}`, share: 1 - leftShare, state };
}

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
export const STATS = [
  ["Cluster", ({ cluster }) => cluster && { value: cluster.clusterId, note: "cluster id" }],
  ["Node", ({ cluster }) => cluster && { value: String(cluster.nodeId), note: "node id" }],
  ["Maintenance", ({ cluster }) => cluster && { value: leaseRole(cluster.leaseHolder), note: "this node's lease role" }],
  ["Event loop delay", ({ activity }) => activity && loopDelay(activity.samples), OF_ALL_STREAMS],
  ["Memory", ({ activity }) => activity && memoryTile(activity.memory)],
  ["Record cache", ({ activity }) => activity && cacheTile(activity.caches.log), OF_ALL_STREAMS],
  ["Kafka", ({ nodes, activity }) => nodes && activity && kafkaTile(nodes, activity.kafka), OF_ALL_STREAMS],
  ["Kafka traffic", ({ activity }) => activity && kafkaTrafficTile(activity.kafka), OF_ALL_STREAMS],
];

function memoryTile({ residentBytes, limitBytes }) {
  return {
    value: formatBytes(residentBytes),
    note: limitBytes === null ? "resident" : `resident, of ${formatBytes(limitBytes)} available`,
  };
}

function kafkaTile(nodes, { connections }) {
  const address = nodes.find(({ local }) => local)?.kafkaAddress ?? null;
  return address === null ? { value: "Off", note: "no listener" } : { value: formatNumberOf(connections, "connection"), note: address };
}

function kafkaTrafficTile({ requests, receivedBytes, sentBytes }) {
  return { value: formatCompact(requests), note: `requests, ${formatBytes(receivedBytes)} in, ${formatBytes(sentBytes)} out` };
}

/** A topic counts once, and the output of jobs does not count. */
function streamsTile({ plainStreamCount, jobOutputCount, topicCount, isLimited }) {
  const topics = topicCount === 0 ? null : `including ${formatNumberOf(topicCount, "topic")}`;
  const note = isLimited ? ["that your token covers", topics].filter(Boolean).join(", ") : (topics ?? "in the cluster");
  return { value: formatCount(plainStreamCount - jobOutputCount + topicCount), note };
}

function storeTile(samples) {
  const [reads, writes] = ["storeReads", "storeWrites"].map((member) => recentRate(samples, member));
  return {
    value: `${formatCompact(reads + writes)}/s`,
    note: `${formatCompact(writes)} writes, ${formatCompact(reads)} reads on this node`,
  };
}

function recentRate(samples, member) {
  const recent = samples.slice(-RATE_SAMPLES);
  const seconds = sumOf(recent, "spanMs") / 1000;
  return seconds === 0 ? 0 : sumOf(recent, member) / seconds;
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

function storedTile({ levels, objectCount }) {
  return { value: formatBytes(sumOf(levels ?? [], "bytes")), note: `in ${formatNumberOf(objectCount, "data object")}` };
}

function appendTile({ samples, coveredAppends }) {
  if (coveredAppends !== undefined) {
    const { recordsPerSec, bytesPerSec } = coveredAppends;
    return { value: `${formatCompact(recordsPerSec)}/s`, note: `${formatBytes(bytesPerSec)}/s of yours on this node` };
  }
  const rate = (member) => recentRate(samples, member);
  return { value: `${formatCompact(rate("appendRecords"))}/s`, note: `${formatBytes(rate("appendBytes"))}/s on this node` };
}

function leaseRole(isHolder) {
  if (isHolder === null) return NO_VALUE;
  return isHolder ? "Holder" : "Standby";
}

export function makeTiles(definitions) {
  const tiles = definitions.map(([label, read, extent]) => {
    const value = element("p", { class: "tile-value" }, NO_VALUE);
    const note = element("p", { class: "tile-note" }, "\u00a0");
    const meter = element("div", { class: "meter", role: "meter", "aria-label": label, "aria-valuemin": "0", "aria-valuemax": "100" });
    meter.hidden = true;
    const node = element("div", { class: "panel tile" }, element("h2", {}, label), value, note, meter);
    const show = (feed) => {
      node.hidden = extent === OF_ALL_STREAMS && feed.isConfined;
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
