/** The overview's tables of background loops and errors. Each is rebuilt only when its data changes. */
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatAge, formatCount, formatDuration, formatInstant, formatMoment } from "../format.js";

/** A loop is late if it has not succeeded for this many intervals, and for at least `LATE_MS_MIN`. */
const LATE_INTERVALS = 3;
const LATE_MS_MIN = 10_000;
const ERRORS_SHOWN = 20;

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

export function makeErrors() {
  const list = element("ul", { class: "errors" });
  const empty = element("p", { class: "empty-line" }, "Waiting for the node");
  const node = element("section", { class: "panel" }, element("h2", {}, "Recent warnings and errors"), list, empty);
  const show = ({ activity, nodeNowMs }) => {
    if (activity === null) return;
    const newest = [...activity.errors].sort((a, b) => b.atMs - a.atMs).slice(0, ERRORS_SHOWN);
    const errors = newest.map((error) => [error, formatMoment(error.atMs, nodeNowMs)]);
    renderWhenChanged(list, errors, () => errors.map(errorItem));
    empty.hidden = errors.length > 0;
    setText(empty, "None since startup.");
  };
  return { node, show };
}

function errorItem([{ atMs, level, message, count }, moment]) {
  return element(
    "li",
    {},
    dot(level === "warn" ? "warn" : "bad", level),
    element("time", { title: formatInstant(atMs) }, moment),
    element("span", { class: "error-text" }, message),
    count > 1 ? element("span", { class: "tag" }, `${formatCount(count)} times`) : null,
  );
}

/** Creates a panel with a heading and a table. `showEmpty` replaces the table with a message. */
export function tablePanel(title, columns, body, className = null) {
  const head = element(
    "thead",
    {},
    element(
      "tr",
      {},
      columns.map((column) => element("th", { scope: "col" }, column)),
    ),
  );
  const scroller = element(
    "div",
    { class: "table-scroll", tabindex: "0", role: "region", "aria-label": title },
    element("table", { class: className }, head, body),
  );
  const empty = element("p", { class: "empty-line" }, "Waiting for the node");
  scroller.hidden = true;
  const node = element("section", { class: "panel" }, element("h2", {}, title), scroller, empty);
  const showEmpty = (label) => {
    scroller.hidden = label !== null;
    empty.hidden = label === null;
    if (label !== null) setText(empty, label);
  };
  return { node, showEmpty };
}

function dot(state, label) {
  return element("span", { class: "dot", "data-state": state, role: "img", "aria-label": label, title: label });
}

function ageOf(atMs, now) {
  return atMs === null ? "never" : formatAge(now - atMs);
}
