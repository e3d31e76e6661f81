/** The overview's table of background loops. */
import { element, renderWhenChanged } from "../dom.js";
import { formatAge, formatCount, formatDuration, formatMoment } from "../format.js";
import { dot, tablePanel } from "../pages/table-panel.js";

/** A loop is late if it has not succeeded for this many intervals, and for at least `LATE_MS_MIN`. */
const LATE_INTERVALS = 3;
const LATE_MS_MIN = 10_000;

export function makeLoops() {
  const body = element("tbody");
  const panel = tablePanel("Background loops", ["Loop", "Interval", "Last success", "Failures"], body);
  const show = (feed) => {
    if (feed.activity === null) return;
    const now = feed.nodeNowMs;
    const rows = feed.activity.loops.map((loop) => [
      loop,
      loopState(loop, now),
      ageOf(loop.lastSuccessAtMs, now),
      loop.lastError === null ? null : `${formatMoment(loop.lastFailureAtMs, now)} ${loop.lastError}`,
    ]);
    renderWhenChanged(body, rows, () => rows.map(loopRow));
    panel.showEmpty(rows.length === 0 ? "No loop has run yet." : null);
  };
  return { node: panel.node, show };
}

function loopRow([loop, { state, label }, age, failure]) {
  return element(
    "tr",
    {},
    element("th", { scope: "row", class: "number" }, dot(state, label), loop.name.replaceAll("_", " ")),
    element("td", { class: "number" }, loop.intervalMs > 0 ? formatDuration(loop.intervalMs) : "on demand"),
    element("td", { class: "number" }, age),
    element(
      "td",
      { class: "number", title: failure },
      formatCount(loop.failures),
      failure === null ? null : element("p", { class: "row-note" }, failure),
    ),
  );
}

function loopState({ intervalMs, lastSuccessAtMs, lastFailureAtMs }, now) {
  if (lastFailureAtMs !== null && (lastSuccessAtMs === null || lastFailureAtMs > lastSuccessAtMs))
    return { state: "bad", label: "failing" };
  if (lastSuccessAtMs === null) return { state: "quiet", label: "not run yet" };
  const isLate = intervalMs > 0 && now - lastSuccessAtMs > Math.max(LATE_MS_MIN, LATE_INTERVALS * intervalMs);
  return isLate ? { state: "warn", label: "late" } : { state: "good", label: "healthy" };
}

function ageOf(atMs, now) {
  return atMs === null ? "never" : formatAge(now - atMs);
}
