/** The overview's panel for details that have no tile. */
import { element, renderWhenChanged } from "../dom.js";
import { formatBytes, formatCount, formatInstant, formatNumberOf, NO_VALUE } from "../format.js";
import { scrubSummary } from "../scrub-summary.js";

export function makeThisNode() {
  const list = element("dl", { class: "facts" });
  const node = element("section", { class: "panel" }, element("h2", {}, "This node"), list);
  const show = ({ cluster, activity }) => {
    if (cluster === null) return;
    const { snapshot } = cluster;
    const totals = [
      ["Uploads", uploadText(activity)],
      ["Block cache", activity === null ? NO_VALUE : blockCacheText(activity.caches.block)],
    ];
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
      ["Subscriptions", subscriptionsText(activity?.subscriptions)],
      ...(cluster.isLimited ? [] : totals),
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

function subscriptionsText(subscriptions) {
  if (subscriptions === undefined) return NO_VALUE;
  const { count, failingCount } = subscriptions;
  return count === 0 ? "none" : `${formatCount(count)}, ${failingCount === 0 ? "none" : formatCount(failingCount)} failing`;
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
