/** The Details tab: a stream's owner, producers, forks and data objects. */
import { element, renderWhenChanged } from "../dom.js";
import { formatBytes, formatCount, formatInstant, NO_VALUE } from "../format.js";
import { streamHref } from "../routes.js";
import { readLimitedSize } from "../settings/limited-size.js";
import { formatRetention } from "../settings/retention.js";

export function showDetailsView(container, { name, stream, signal }) {
  /** Measuring reads the store, so it is done once. A segment's limit depends on its topic. */
  let size = null;
  const grid = element("div", { class: "detail-grid" });
  container.append(grid);
  const show = () => {
    const { inspection, inspectionProblem } = stream;
    const makePanels = () => (inspection === null ? [waiting(inspectionProblem)] : panels(name, inspection, size));
    renderWhenChanged(grid, [inspection ?? inspectionProblem, size], makePanels);
  };
  const measure = async () => {
    await stream.waitForHead();
    size = await readLimitedSize(name, signal);
    show();
  };
  stream.listen(show, signal);
  show();
  if (stream.segment === null) void measure();
}

function waiting(problem) {
  return panel("Details", element("p", { class: "empty-line" }, problem ?? "Waiting for the node"));
}

function panels(name, inspection, size) {
  return [
    panel("Stream", definitionList(streamProperties(inspection, size))),
    // Topics have no forks.
    ...(inspection.topic ? [] : [panel("Forks", forkTree(name, inspection))]),
    producers(inspection),
    objects(inspection),
  ];
}

function streamProperties(inspection, size) {
  const { serving, pendingTransfer, deadlineMs, expiresAtMs } = inspection;
  return [
    ["Stream id", String(inspection.streamId)],
    ["Created", formatInstant(inspection.createdAtMs)],
    ["Served by", `node ${inspection.ownerNodeId}${inspection.ownerLocal ? " (this node)" : ""}`],
    ["State", `${inspection.state}, epoch ${inspection.epoch}`],
    ["In data objects", `up to offset ${formatCount(inspection.endOffset)}`],
    ["Live readers", serving === null ? NO_VALUE : formatCount(serving.liveReads)],
    ["Expires", expiry(deadlineMs ?? expiresAtMs, inspection.ttlSeconds)],
    ["Retention", formatRetention(inspection)],
    ...(size === null ? [] : [["Size before compression", size]]),
    ["Transfer", pendingTransfer === null ? "none pending" : `to node ${pendingTransfer.toNode}`],
  ];
}

function expiry(atMs, ttlSeconds) {
  if (atMs === null) return "never";
  return ttlSeconds === null ? formatInstant(atMs) : `${formatInstant(atMs)}, unless used before then`;
}

/** Shows the fork source, this stream and its forks as a tree. */
function forkTree(name, { fork, forks, hasHiddenForks = false }) {
  const hasForks = forks.count > 0 || hasHiddenForks;
  if (fork === null && !hasForks) return element("p", { class: "empty-line" }, "This stream is not a fork and has no forks.");
  const own = element("li", {}, element("strong", {}, name));
  const hidden = hasHiddenForks && element("li", {}, "forks that your token does not cover");
  if (hasForks) own.append(element("ul", {}, forks.items.map(forkItem), omittedNote(forks), hidden));
  if (fork === null) return element("ul", { class: "fork-tree" }, own);
  return element(
    "ul",
    { class: "fork-tree" },
    element("li", {}, forkSource(fork), ` below offset ${formatCount(fork.offset)}`, element("ul", {}, own)),
  );
}

function forkSource({ name, isHidden }) {
  if (isHidden) return "a stream that your token does not cover";
  return name === null ? "a stream that no longer exists" : element("a", { href: streamHref(name) }, name);
}

function forkItem({ name, offset, deleted }) {
  const link = deleted ? element("span", { class: "mono" }, name) : element("a", { href: streamHref(name) }, name);
  return element("li", {}, link, ` from offset ${formatCount(offset)}${deleted ? ", deleted" : ""}`);
}

function omittedNote({ count, items }) {
  return count > items.length ? element("li", { class: "hint" }, `and ${formatCount(count - items.length)} more`) : null;
}

function producers({ serving }) {
  if (serving === null)
    return panel("Producers", element("p", { class: "empty-line" }, "Shown once the stream is in use on this node."), "wide");
  const { count, items } = serving.producers;
  if (count === 0) return panel("Producers", element("p", { class: "empty-line" }, "No idempotent producer has written to it."), "wide");
  const rows = items.map(({ id, epoch, lastSeq, lastUsedMs }) => [id, epoch, lastSeq, formatInstant(lastUsedMs)]);
  const truncationNote = count > items.length ? element("p", { class: "hint" }, `The first ${items.length} of ${formatCount(count)}.`) : "";
  return panel("Producers", [table("Producers", ["Id", "Epoch", "Last sequence", "Last append"], rows), truncationNote], "wide");
}

function objects({ objects: { coveringCount, isComplete, items } }) {
  if (items.length === 0) {
    return panel(
      "Data objects",
      element("p", { class: "empty-line" }, "No data objects yet. Records start in the write-ahead log."),
      "wide",
    );
  }
  const rows = items.map(({ objectId, level, startOffset, endOffset, bytes }) => [
    String(objectId),
    String(level),
    startOffset === null
      ? "tail state only"
      : `${formatCount(startOffset)} to ${endOffset === null ? "further objects" : formatCount(endOffset)}`,
    formatBytes(bytes),
  ]);
  const truncationNote = isComplete
    ? ""
    : element("p", { class: "hint" }, `The newest of ${formatCount(coveringCount)} objects that may contain this stream.`);
  return panel("Data objects", [table("Data objects", ["Object", "Level", "Offsets", "Object size"], rows), truncationNote], "wide");
}

export function panel(title, content, width = null) {
  return element("section", { class: width === null ? "panel" : `panel ${width}` }, element("h2", {}, title), content);
}

export function definitionList(rows) {
  return element(
    "dl",
    { class: "facts" },
    rows.map(([term, value]) => element("div", {}, element("dt", {}, term), element("dd", {}, value))),
  );
}

export function table(label, columns, rows) {
  const cell = (value, index) => element("td", { class: index === 0 ? "mono wrap" : "number" }, value);
  return element(
    "div",
    { class: "table-scroll", tabindex: "0", role: "region", "aria-label": label },
    element(
      "table",
      {},
      element(
        "thead",
        {},
        element(
          "tr",
          {},
          columns.map((column) => element("th", { scope: "col" }, column)),
        ),
      ),
      element(
        "tbody",
        {},
        rows.map((cells) => element("tr", {}, cells.map(cell))),
      ),
    ),
  );
}
