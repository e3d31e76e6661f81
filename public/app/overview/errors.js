/** The overview's list of the recent warnings and errors of all nodes. */
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatCount, formatInstant, formatMoment } from "../format.js";
import { dot } from "../pages/table-panel.js";
import { withThisNode } from "./cluster-warnings.js";

const ERRORS_SHOWN = 20;

export function makeErrors(allClear) {
  const list = element("ul", { class: "errors" });
  const note = element("p", { class: "empty-line", hidden: true });
  const node = element("section", { class: "panel" }, element("h2", {}, "Recent warnings and errors"), list, note);
  const setEmpty = allClear.standFor(node, "warnings", { isSinceStartup: true });
  /** `report` is null until all nodes have been asked. */
  const show = (feed, report) => {
    const nodes = withThisNode(report, feed);
    const all = nodes.flatMap(({ nodeId, errors }) => errors.map((error) => ({ ...error, nodeId: nodes.length > 1 ? nodeId : null })));
    if (nodes.length === 0 || (report === null && all.length === 0)) return;
    const newest = all.sort((a, b) => b.atMs - a.atMs).slice(0, ERRORS_SHOWN);
    const errors = newest.map((error) => [error, formatMoment(error.atMs, feed.nodeNowMs)]);
    renderWhenChanged(list, errors, () => errors.map(errorItem));
    const gap = report === null ? null : gapOf(report);
    note.hidden = gap === null;
    setText(note, gap ?? "");
    setEmpty(errors.length === 0 && gap === null && !nodes.some(isFailing));
    // An alert at the top already names what is failing.
    if (errors.length === 0 && gap === null) node.hidden = true;
  };
  return { node, show };
}

function isFailing({ subscriptions, failingLoops = [], isStalled = false, outage }) {
  return subscriptions.failingCount > 0 || failingLoops.length > 0 || isStalled || outage !== undefined;
}

function gapOf({ silentNodes, isLimited, problem }) {
  if (isLimited) return "They are hidden from a token that covers only some streams, because they may name any stream.";
  if (problem !== null) return `The other nodes could not be asked for theirs: ${problem}`;
  return silentNodes.length === 0 ? null : `Those of ${silentNodes.map((nodeId) => `node ${nodeId}`).join(" and ")} are missing.`;
}

function errorItem([{ atMs, level, message, count, nodeId }, moment]) {
  return element(
    "li",
    {},
    dot(level === "warn" ? "warn" : "bad", level),
    element("time", { title: formatInstant(atMs) }, moment),
    element("span", { class: "error-text" }, message),
    nodeId === null ? null : element("span", { class: "tag" }, `node ${nodeId}`),
    count > 1 ? element("span", { class: "tag" }, `${formatCount(count)} times`) : null,
  );
}
