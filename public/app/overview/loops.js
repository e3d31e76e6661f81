/** The overview's table of background loops. It stays folded until a loop fails or is late. */
import { element, renderWhenChanged, setState, setText } from "../dom.js";
import { formatAge, formatCount, formatDuration, formatMoment, formatNumberOf } from "../format.js";
import { dot, tablePanel } from "../pages/table-panel.js";

/** A loop is late if it has not succeeded for this many intervals, and for at least `LATE_MS_MIN`. */
const LATE_INTERVALS = 3;
const LATE_MS_MIN = 10_000;

/** `alert` names the failing loops, and belongs at the top of the page. */
export function makeLoops() {
  const body = element("tbody");
  const panel = tablePanel("Background loops", ["Loop", "Interval", "Last success", "Failures"], body);
  const verdict = element("span", { class: "tag", hidden: true });
  const title = panel.node.querySelector("h2");
  const summary = element("summary", {}, title, verdict);
  const node = element("details", { class: "panel fold" }, summary, ...panel.node.children);
  const alert = element("ul", { class: "alert", role: "alert", hidden: true });
  let troubledNames = [];
  const show = (feed) => {
    if (feed.activity === null) return;
    const now = feed.nodeNowMs;
    const rows = feed.activity.loops.map((loop) => [
      loop,
      loopState(loop, now),
      ageOf(loop.lastSuccessAtMs, now),
      loop.lastError === null ? null : `${formatMoment(loop.lastFailureAtMs, now)} ${loop.lastError}`,
    ]);
    const failing = rows.filter(([, { state }]) => state === "bad");
    const troubled = [...failing, ...rows.filter(([, { state }]) => state === "warn")];
    renderWhenChanged(body, rows, () => [...new Set([...troubled, ...rows])].map(loopRow));
    panel.showEmpty(rows.length === 0 ? "No loop has run yet." : null);
    verdict.hidden = rows.length === 0;
    setState(verdict, troubled[0]?.[1].state ?? "good");
    setText(verdict, verdictText(rows.length, failing.length, troubled.length - failing.length));
    const failures = failing.map(([loop, , , failure]) => `The background loop "${nameOf(loop)}" is failing: ${failure}`);
    renderWhenChanged(alert, failures, () => failures.map((text) => element("li", {}, text)));
    alert.hidden = failures.length === 0;
    // Only new trouble opens the table, so that the user can fold it again.
    const names = troubled.map(([{ name }]) => name);
    if (names.some((name) => !troubledNames.includes(name))) node.open = true;
    troubledNames = names;
  };
  return { node, alert, show };
}

function verdictText(count, failingCount, lateCount) {
  if (failingCount > 0) return `${failingCount} of ${count} failing`;
  return lateCount > 0 ? `${lateCount} of ${count} late` : `${formatNumberOf(count, "loop")}, none failing`;
}

function nameOf({ name }) {
  return name.replaceAll("_", " ");
}

function loopRow([loop, { state, label }, age, failure]) {
  return element(
    "tr",
    {},
    element("th", { scope: "row", class: "number" }, dot(state, label), nameOf(loop)),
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
