/** What a queue's page shows unless it shows one job: the queue's counts, and the tabs of its views, such as its jobs and its settings. */
import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { makeChart } from "../charts.js";
import { element, renderWhenChanged, setState } from "../dom.js";
import { formatAge, formatBytes, formatCompact, formatCount, formatDuration, formatMoment, formatNumberOf, NO_VALUE } from "../format.js";
import { plotHistory } from "../history.js";
import { markTabs, statTile } from "../pages/page-parts.js";
import { queueHref, queuesHref, streamHref } from "../routes.js";
import { makePause, makeProtection } from "./controls.js";
import { makeRemovalPanel } from "./dialogs/removal.js";
import { FAIRNESS } from "./fairness.js";
import { HIDDEN_ERRORS } from "./hidden-errors.js";
import { describeKeyRate, describePausedKeys, mayBlockKeys } from "./key-limits.js";
import { makeKeys } from "./keys.js";
import { formatOldest } from "./list-page.js";
import { makeOutcomeRates } from "./outcomes.js";
import { makeJobs } from "./panel/jobs.js";
import { makeSchedules } from "./schedules/panel.js";
import { openSendDialog } from "./sending.js";
import { ATTEMPTS } from "./settings/attempts.js";
import { KEPT_JOBS } from "./settings/kept-jobs.js";
import { LIMITS } from "./settings/limits.js";
import { makeNumberPanel } from "./settings/number-panel.js";
import { makeTogglePanel } from "./toggle-panel.js";
import { lacksWorker } from "./workers.js";

const VIEW_LABELS = { jobs: "Jobs", keys: "Keys", charts: "Charts", schedules: "Schedules", settings: "Settings" };
/** The columns of the nodes' samples. */
const HISTORY_FIELDS = ["ready", "leased", "delayed", "oldestAgeMs", "succeededPerMinute", "failedPerMinute"];

/**
 * `refresh` reloads the queue. Returns `{ head, node, jobs, follow(route), listHref(), plot(queue), show(queue) }`. The queue is null if it
 * is missing or, for `plot`, unknown. Call `plot` on every poll, and `show` only while the overview is on the page.
 */
export function makeOverview(name, { feed, erasurePanel, refresh, navigate, signal }) {
  let view = "jobs";
  /** The tab and the search of the jobs, which stay while another view is shown. */
  let listParameters = {};
  let isFair = false;

  const tags = element("p", { class: "tags" });
  const send = element("button", { type: "button", hidden: true, onclick: () => openSendDialog(name, { isFair }, refresh) }, "Send job");
  restrict(send, REQUESTS.sendJob);
  const pause = makePause(name, refresh);
  const protection = makeProtection(name, refresh);
  const warnings = element("div", { class: "panel-column", hidden: true });
  const tiles = element("div", { class: "tiles small-tiles queue-tiles" }, statTiles(null));
  const tabs = element("nav", { class: "tabs queue-views", "aria-label": "Views" });
  const jobs = makeJobs(name, { refresh, navigate, signal });
  const keys = makeKeys(name, { refresh, signal });
  const charts = makeCharts(signal);
  const schedules = makeSchedules(name, (ref) => navigate(queueHref(name, { job: ref })), signal);
  const settings = [
    makeNumberPanel(name, refresh, ATTEMPTS),
    makeNumberPanel(name, refresh, LIMITS),
    makeNumberPanel(name, refresh, KEPT_JOBS),
    makeTogglePanel(name, refresh, FAIRNESS),
    makeTogglePanel(name, refresh, HIDDEN_ERRORS),
    makeRemovalPanel(name, { refresh, navigate }),
  ];
  const nodesOf = (parts) => parts.map(({ node }) => node);
  const views = {
    jobs: jobs.node,
    keys: keys.node,
    charts: element("div", { class: "panels queue-charts" }, nodesOf(charts)),
    schedules: schedules.node,
    settings: element("div", { class: "panel-column" }, nodesOf(settings)),
  };

  const listHref = () => queueHref(name, listParameters);
  const follow = (route) => {
    view = route.view;
    if (view === "jobs") {
      listParameters = { tab: route.tab, search: route.search, error: route.error };
      jobs.follow(route);
    } else {
      jobs.leave();
    }
    const links = Object.entries(VIEW_LABELS).map(([each, label]) => ({ view: each, label, href: queueHref(name, { view: each }) }));
    markTabs(tabs, links, view);
    tabs.firstElementChild.setAttribute("href", listHref());
    for (const [each, node] of Object.entries(views)) node.hidden = each !== view;
  };
  const plotSample = plotHistory({ kind: "queue", name }, HISTORY_FIELDS, charts, { feed, signal });
  const ratesOf = makeOutcomeRates();
  const plot = (queue) => plotSample(queue && { ...queue, ...ratesOf(queue, performance.now()) });
  const show = (queue) => {
    send.hidden = queue === null;
    pause.show(queue);
    protection.show(queue);
    renderWhenChanged(tags, [queue?.updatedAtMs, queue?.protected, queue?.fair, queue?.keyRateMax], () =>
      queue === null ? [] : settingTags(queue),
    );
    if (queue === null) return;
    isFair = queue.fair;
    const texts = warningsOf(queue);
    warnings.hidden = texts.length === 0;
    renderWhenChanged(warnings, texts, () => texts.map((text) => element("p", { class: "alert", role: "alert" }, text)));
    tiles.replaceChildren(...statTiles(queue, feed.nodeNowMs));
    for (const panel of settings) panel.show(queue);
    if (view === "jobs") jobs.show(queue);
    if (view === "keys") void keys.show(queue);
    if (view === "schedules") void schedules.show();
  };
  const head = queueHead(name, tags, [send, protection.node, pause.node]);
  const node = element("div", { class: "panel-column" }, warnings, tiles, erasurePanel, tabs, Object.values(views));
  return { head, node, jobs, follow, listHref, plot, show };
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
    chart({ title: "Age", series: [line("oldest job", "--series-p99", "oldestAgeMs")], format: formatDuration, isDuration: true }),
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
  const { source, finishedJobs, ordered, leaseMs, attemptsMax, delayMs, historyMax, outputTtlMs } = queue;
  const texts = [
    queue.protected && "protected",
    ordered && "ordered by key",
    queue.fair && "fair",
    !queue.hideErrors && "errors shown",
    describeKeyRate(queue),
    `lease ${formatDuration(leaseMs)}`,
    attemptsMax === null ? "unlimited attempts" : formatNumberOf(attemptsMax, "attempt"),
    describeBackoff(queue),
    delayMs > 0 && `delay ${formatDuration(delayMs)}`,
    historyMax !== undefined && (historyMax === 0 ? "no history" : `history of ${formatNumberOf(historyMax, "job")}`),
    queue.keepFinishedMs > 0 && `finished jobs kept for ${formatDuration(queue.keepFinishedMs)}`,
    queue.keepFinishedMs === 0 && !finishedJobs && "finished jobs not kept",
    outputTtlMs !== undefined && outputTtlMs !== OUTPUT_TTL_MS_DEFAULT && `results kept for ${formatDuration(outputTtlMs)}`,
  ];
  return [
    element("a", { class: "tag mono", href: streamHref(source), title: "The source" }, source),
    ...texts.filter(Boolean).map((text) => element("span", { class: "tag" }, text)),
    ...(finishedJobs ? [element("a", { class: "tag", href: streamHref(finishedJobs) }, `finished jobs in ${finishedJobs}`)] : []),
  ];
}

/** If the first backoff is not below the longest, every retry waits for the first. */
function describeBackoff({ backoffMs, backoffMaxMs }) {
  if (backoffMs === 0) return "no backoff";
  return `backoff ${formatDuration(backoffMs)}${backoffMs < backoffMaxMs ? ` to ${formatDuration(backoffMaxMs)}` : ""}`;
}

/** A healthy reader is often a few seconds behind, which needs no warning. */
function readerWarning({ kind, name, stream, messages, bytes, idleMs, unreachable }) {
  if (idleMs < 60_000 && bytes < 100 * 2 ** 20) return null;
  const reader = name === null ? `a ${kind}` : `the ${kind} ${name}`;
  const kept = `${stream} keeps ${formatNumberOf(messages, "finished message")} (${formatBytes(bytes)}) for ${reader}`;
  if (unreachable) return `${kept}, which cannot be asked how far it has read. Start its node.`;
  return `${kept}, which is behind. Let it catch up, or delete it if it is no longer used.`;
}

function warningsOf({ paused, stalled, estimated, lost, held, slowestReader, childrenOfDeadParents }) {
  return [
    paused && "The queue is paused, so its workers get no jobs.",
    stalled !== null && `The queue is stalled: ${stalled}.`,
    estimated && "The counts are estimates, because the node is short of memory. Delayed jobs and duplicates may count as ready.",
    childrenOfDeadParents > 0 &&
      `Waiting for a dead parent: ${formatNumberOf(childrenOfDeadParents, "ready job")}. Redrive, rerun or discard the parents.`,
    held && heldWarning(held),
    slowestReader && readerWarning(slowestReader),
    lost > 0 && `A trim, retention or a delete removed ${formatNumberOf(lost, "unfinished message")} from the source.`,
  ].filter(Boolean);
}

function statTiles(queue, nowMs) {
  return [
    statTile("Ready", formatCount(queue?.ready)),
    ...(queue !== null && mayBlockKeys(queue) ? [blockedTile(queue)] : []),
    ...(queue?.outOfView === undefined ? [] : [statTile("Out of view", formatCount(queue.outOfView))]),
    statTile("Leased", formatCount(queue?.leased)),
    statTile("Delayed", formatCount(queue?.delayed)),
    statTile("Dead", formatCount(queue?.dead)),
    statTile("Oldest", queue === null ? NO_VALUE : formatOldest(queue)),
    ...(queue?.lastReceiveAtMs === undefined ? [] : [workerTile(queue, nowMs)]),
  ];
}

/** Handlers pause keys all the time, so a pause gets a note here, and not a warning. */
function blockedTile(queue) {
  const tile = statTile("Blocked by key", formatCount(queue.blocked));
  const pausedKeys = describePausedKeys(queue);
  if (pausedKeys !== null) tile.append(element("p", { class: "tile-note" }, pausedKeys));
  return tile;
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

function heldWarning({ bytes, seq, segment, reason }) {
  const position = segment === null ? seq : `${seq} of partition ${segment}`;
  const fact = `${formatBytes(bytes)} of finished messages are still stored behind the unfinished one at seq ${position}`;
  return reason === undefined ? `${fact}.` : `${fact}; ${reason}.`;
}
