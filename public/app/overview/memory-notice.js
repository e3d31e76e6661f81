/** The overview's notice while the node is short of memory. It says what that means, and what the node holds. */
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatBytes, formatCount, formatNumberOf } from "../format.js";
import { POLL_MS } from "../node-feed.js";
import { errorMessage, sendForJson } from "../requests.js";
import { queueHref } from "../routes.js";

const EXPLANATIONS = {
  short:
    "This node is short of memory, which is normal under a backlog. It refuses nothing, but its caches are smaller, " +
    "queues take turns in memory, and their counts are estimates.",
  full:
    "This node's memory is full. It refuses to create streams, topics, queues and groups, and large queues take in no new jobs. " +
    "Run workers, purge or delete what you do not need, or give the node more memory.",
};

export function makeMemoryNotice(signal) {
  const explanation = element("p", { role: "status" });
  const holdings = element("ul");
  const alert = element("section", { class: "alert memory-notice", "aria-label": "Memory", hidden: true }, explanation, holdings);
  let dueAtMs = 0;

  const show = async ({ activity, link }) => {
    const level = activity?.memory.level ?? "ok";
    alert.hidden = level === "ok";
    alert.dataset.level = level;
    setText(explanation, EXPLANATIONS[level] ?? "");
    if (alert.hidden) renderWhenChanged(holdings, null, () => []);
    if (alert.hidden || link !== "live" || performance.now() < dueAtMs) return;
    dueAtMs = Number.POSITIVE_INFINITY;
    try {
      const { value } = await sendForJson("/admin/memory", { signal });
      renderWhenChanged(holdings, value, () => holdingLines(value));
    } catch (error) {
      const message = errorMessage(error);
      renderWhenChanged(holdings, message, () => [element("li", {}, message)]);
    }
    dueAtMs = performance.now() + POLL_MS / 2;
  };
  return { alert, show };
}

/** Leaves out the kinds of which the node has none. */
function holdingLines(memory) {
  const { usedBytes, limitBytes, streams, queues, groups, subscriptions, producers, liveReads, kafkaConnections, cachedBytes } = memory;
  const { wakes, transactionalIds } = memory;
  const line = (count, ...content) => (count === 0 ? [] : [element("li", {}, ...content)]);
  const largest = element("ul", {}, queues.largest.map(queueLine));
  return [
    line(usedBytes, `In use: ${formatBytes(usedBytes)} of ${formatBytes(limitBytes)}`),
    queues.tooLarge.map((name) => element("li", {}, queueLink(name), " is too large to load; delete it, or give the node more memory")),
    line(queues.count, `${formatNumberOf(queues.count, "loaded queue")} with ${queueSizes(queues)}`, largest),
    line(
      streams.count,
      `The metadata of ${formatNumberOf(streams.count, "stream")}, including hidden ones; ${formatCount(streams.open)} open`,
    ),
    line(groups.count, `${formatNumberOf(groups.count, "loaded group")} with ${formatNumberOf(groups.members, "member")}`),
    line(subscriptions, formatNumberOf(subscriptions, "subscription")),
    line(wakes.bytes + wakes.waiting, `${formatBytes(wakes.bytes)} of wakes in delivery; ${formatCount(wakes.waiting)} waiting`),
    line(transactionalIds, formatNumberOf(transactionalIds, "transactional id")),
    line(producers.count, `${formatNumberOf(producers.count, "remembered producer")} in ${formatBytes(producers.bytes)}`),
    line(liveReads, formatNumberOf(liveReads, "live read")),
    line(kafkaConnections, formatNumberOf(kafkaConnections, "Kafka connection")),
    line(cachedBytes, `${formatBytes(cachedBytes)} of cached records`),
  ].flat();
}

function queueLine(queue) {
  return element("li", {}, queueLink(queue.name), `: ${queueSizes(queue)}`);
}

function queueLink(name) {
  return element("a", { href: queueHref(name) }, name);
}

function queueSizes({ jobs, ids }) {
  return `${formatNumberOf(jobs, "job")} and ${formatNumberOf(ids, "id")}`;
}
