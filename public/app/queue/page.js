/** The page for one work queue: its counts, its charts, its jobs and its schedules, refreshed on each poll of the node feed. */
import { makeChart } from "../charts.js";
import { element, renderWhenChanged, setState, setText } from "../dom.js";
import { formatAge, formatBytes, formatCompact, formatCount, formatDuration, formatMoment, formatNumberOf, NO_VALUE } from "../format.js";
import { plotHistory } from "../history.js";
import { statTile } from "../pages/page-parts.js";
import { errorMessage } from "../requests.js";
import { queuesHref, streamHref } from "../routes.js";
import { describeQueue } from "./api.js";
import { makeLimits, makePause, makeProtection, makeSchedules } from "./controls.js";
import { makeRemovalPanel } from "./dialogs/removal.js";
import { makeFairness } from "./fairness.js";
import { formatOldest } from "./list-page.js";
import { makeOutcomeRates } from "./outcomes.js";
import { makeJobs } from "./panel/jobs.js";
import { openSendDialog } from "./sending.js";
import { lacksWorker } from "./workers.js";

/** The columns of the nodes' samples. */
const HISTORY_FIELDS = ["ready", "leased", "delayed", "oldestAgeMs", "succeededPerMinute", "failedPerMinute"];

export function showQueue(root, route, { feed, signal, navigate }) {
  const { name } = route;
  const tags = element("p", { class: "tags" });
  const problem = element("p", { class: "form-problem", role: "alert" });
  const warnings = element("div", { class: "panel-column", hidden: true });
  const tiles = element("div", { class: "tiles small-tiles" }, statTiles(null));
  const charts = makeCharts(signal);
  const jobs = makeJobs(route, { refresh: () => refresh(), navigate, signal });
  let isFair = false;
  const send = element("button", { type: "button", hidden: true, onclick: () => openSendDialog(name, { isFair }, refresh) }, "Send job");
  const pause = makePause(name, () => refresh());
  const protection = makeProtection(name, () => refresh());
  const limits = makeLimits(name, () => refresh());
  const fairness = makeFairness(name, () => refresh());
  const schedules = makeSchedules(name, jobs.showJob, signal);
  const removal = makeRemovalPanel(name, { refresh: () => refresh(), navigate });
  const chartRow = element(
    "div",
    { class: "panels queue-charts" },
    charts.map(({ node }) => node),
  );
  const controls = [schedules.node, limits.node, fairness.node, removal.node];
  const present = element("div", { class: "panel-column" }, warnings, tiles, chartRow, jobs.node, controls);
  const missing = missingPanel();
  root.append(queueHead(name, tags, [send, protection.node, pause.node]), problem, present, missing);

  const plot = plotHistory({ kind: "queue", name }, HISTORY_FIELDS, charts, { feed, signal });
  const ratesOf = makeOutcomeRates();
  const show = (queue) => {
    present.hidden = queue === null;
    send.hidden = queue === null;
    pause.show(queue);
    protection.show(queue);
    missing.hidden = queue !== null;
    renderWhenChanged(tags, [queue?.updatedAtMs, queue?.protected, queue?.fair], () => (queue === null ? [] : settingTags(queue)));
    plot(queue && { ...queue, ...ratesOf(queue, performance.now()) });
    if (queue === null) return;
    isFair = queue.fair === true;
    limits.show(queue);
    fairness.show(queue);
    removal.show(queue);
    void schedules.show();
    const texts = warningsOf(queue);
    warnings.hidden = texts.length === 0;
    renderWhenChanged(warnings, texts, () => texts.map((text) => element("p", { class: "alert", role: "alert" }, text)));
    tiles.replaceChildren(...statTiles(queue, feed.nodeNowMs));
    jobs.show(queue);
  };

  let isLoading = false;
  const refresh = async () => {
    if (isLoading || document.hidden) return;
    isLoading = true;
    const [{ status, value, reason }] = await Promise.allSettled([describeQueue(name, signal)]);
    isLoading = false;
    if (signal.aborted) return;
    setText(problem, status === "fulfilled" ? "" : errorMessage(reason));
    if (status === "fulfilled") show(value);
    else plot(null);
  };
  feed.listen(() => {
    if (feed.link === "live") void refresh();
    else plot(null);
  }, signal);
  let shownRef = "";
  const update = (wanted) => {
    // One job has the page to itself, so that a link to it needs no scrolling.
    for (const part of [tiles, chartRow, ...controls]) part.hidden = wanted.job !== "";
    if (wanted.job !== "" && wanted.job !== shownRef) window.scrollTo(0, 0);
    shownRef = wanted.job;
    jobs.follow(wanted);
  };
  update(route);
  void refresh();
  return { title: `Queue ${name}`, update };
}

function makeCharts(signal) {
  const line = (label, color, member) => ({ label, color, value: (sample) => sample[member] ?? null });
  const chart = (options) => makeChart({ ...options, spanSecondsMax: Number.POSITIVE_INFINITY, signal });
  const states = [
    line("ready", "--series-append", "ready"),
    line("leased", "--series-read", "leased"),
    line("delayed", "--series-p50", "delayed"),
  ];
  const outcomes = [line("succeeded", "--good", "succeededPerMinute"), line("failed", "--bad", "failedPerMinute")];
  return [
    chart({ title: "Depth", series: states, format: formatCompact }),
    chart({ title: "Age", series: [line("oldest message", "--series-p99", "oldestAgeMs")], format: formatDuration, isDuration: true }),
    chart({ title: "Attempts per minute", series: outcomes, format: formatCompact }),
  ];
}

function queueHead(name, tags, buttons) {
  const crumbs = element("nav", { class: "crumbs", "aria-label": "Path" }, element("a", { href: queuesHref() }, "Queues"));
  const title = element("h1", { tabindex: "-1", class: "mono" }, name);
  const heading = element("div", { class: "stream-title" }, crumbs, title, tags);
  return element("div", { class: "page-head with-action" }, heading, element("div", { class: "acts" }, buttons));
}

const OUTPUT_TTL_MS_DEFAULT = 86_400_000;

function settingTags(queue) {
  const { source, finishedJobs, ordered, leaseMs, attemptsMax, backoffMs, backoffMaxMs, delayMs, historyMax, outputTtlMs } = queue;
  const texts = [
    queue.protected && "protected",
    ordered && "ordered by key",
    queue.fair && "fair",
    `lease ${formatDuration(leaseMs)}`,
    attemptsMax === null ? "unlimited attempts" : formatNumberOf(attemptsMax, "attempt"),
    backoffMs === 0 ? "no backoff" : `backoff ${formatDuration(backoffMs)} to ${formatDuration(backoffMaxMs)}`,
    delayMs > 0 && `delay ${formatDuration(delayMs)}`,
    historyMax !== undefined && (historyMax === 0 ? "no history" : `history of ${formatNumberOf(historyMax, "job")}`),
    outputTtlMs !== undefined && outputTtlMs !== OUTPUT_TTL_MS_DEFAULT && `results kept for ${formatDuration(outputTtlMs)}`,
  ];
  return [
    element("a", { class: "tag mono", href: streamHref(source), title: "The source" }, source),
    ...texts.filter(Boolean).map((text) => element("span", { class: "tag" }, text)),
    ...(finishedJobs ? [element("a", { class: "tag", href: streamHref(finishedJobs) }, `finished jobs in ${finishedJobs}`)] : []),
  ];
}

/** A healthy reader is often a few seconds behind, which needs no warning. */
function readerWarning({ kind, name, stream, messages, bytes, idleMs, unreachable }) {
  if (idleMs < 60_000 && bytes < 100 * 2 ** 20) return null;
  const reader = name === null ? `a ${kind}` : `the ${kind} ${name}`;
  const kept = `${stream} keeps ${formatNumberOf(messages, "finished message")} (${formatBytes(bytes)}) for ${reader}`;
  if (unreachable) return `${kept}, which cannot be asked how far it has read. Start or upgrade its node.`;
  return `${kept}, which is behind. Let it catch up, or delete it if it is no longer used.`;
}

function warningsOf({ paused, stalled, estimated, lost, held, slowestReader }) {
  return [
    paused && "The queue is paused, so its workers get no jobs.",
    stalled !== null && `The queue is stalled: ${stalled}.`,
    estimated && "The counts are estimates, because the node is short of memory. Delayed jobs and duplicates may count as ready.",
    held && heldWarning(held),
    slowestReader && readerWarning(slowestReader),
    lost > 0 && `A trim, retention or a delete removed ${formatNumberOf(lost, "unfinished message")} from the source.`,
  ].filter(Boolean);
}

function statTiles(queue, nowMs) {
  return [
    statTile("Ready", formatCount(queue?.ready)),
    ...(queue?.ordered || queue?.keyConcurrencyMax ? [statTile("Blocked by key", formatCount(queue.blocked))] : []),
    ...(queue?.outOfView === undefined ? [] : [statTile("Out of view", formatCount(queue.outOfView))]),
    statTile("Leased", formatCount(queue?.leased)),
    statTile("Delayed", formatCount(queue?.delayed)),
    statTile("Dead", formatCount(queue?.dead)),
    statTile("Oldest", queue === null ? NO_VALUE : formatOldest(queue)),
    ...(queue?.lastReceiveAtMs === undefined ? [] : [workerTile(queue, nowMs)]),
  ];
}

/** A coordinator knows only of the requests since it loaded the queue. */
function workerTile(queue, nowMs) {
  const { lastReceiveAtMs, coordinatedSinceMs } = queue;
  const silentMs = nowMs - (lastReceiveAtMs ?? coordinatedSinceMs);
  const tile = statTile("A worker last asked", lastReceiveAtMs === null ? "none seen" : formatAge(silentMs));
  if (lastReceiveAtMs === null) tile.append(element("p", { class: "tile-note" }, `since ${formatMoment(coordinatedSinceMs, nowMs)}`));
  if (lacksWorker(queue, nowMs)) setState(tile, "warn");
  return tile;
}

function missingPanel() {
  return element(
    "div",
    { class: "panel empty", hidden: true },
    element("h2", {}, "Queue not found"),
    element("p", {}, "It was never created, or was deleted."),
    element("a", { href: queuesHref() }, "All queues"),
  );
}

function heldWarning({ bytes, seq, segment, reason }) {
  const position = segment === null ? seq : `${seq} of partition ${segment}`;
  const fact = `${formatBytes(bytes)} of finished messages are still stored behind the unfinished one at seq ${position}`;
  return reason === undefined ? `${fact}.` : `${fact}; ${reason}.`;
}
