/** The page for one stream, or one segment of a topic: its stats and the Records, Live tail, Append, Consumers and Details tabs. */
import { permissions, REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { watchTotals } from "../catalog/api.js";
import { openCreateDialog } from "../create-dialog.js";
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatBytes, formatCount, formatRecordCount, NO_VALUE } from "../format.js";
import { streamHref, streamsHref } from "../routes.js";
import { RecordFilter } from "../search/filter.js";
import { withSearch } from "../search/view.js";
import { openSettingsDialog } from "../settings/edit-dialog.js";
import { showAppendView } from "./append-view.js";
import { showConsumersView } from "./consumers-view.js";
import { showDetailsView } from "./details-view.js";
import { makeErasurePanel } from "./erasure-panel.js";
import { showFilesPanel } from "./files-panel.js";
import { makeFilesSummary } from "./files-summary.js";
import { showLiveView } from "./live-view.js";
import { deniedNotice, erasureNotice, headTags, markTabs, pageHead, statTile } from "./page-parts.js";
import { watchCount } from "./record-counts.js";
import { showRecordsView } from "./records-view.js";
import { openCloseDialog, openDeleteDialog } from "./stream-actions.js";
import { StreamFeed } from "./stream-feed.js";
import { openTrimDialog } from "./trim-dialog.js";

const VIEWS = {
  records: withSearch(showRecordsView),
  live: showLiveView,
  append: showAppendView,
  consumers: showConsumersView,
  details: showDetailsView,
};
const LABELS = { records: "Records", live: "Live tail", append: "Append", consumers: "Consumers", details: "Details" };

/** Calls `onTopic` with the head if the name turns out to be a whole topic's. */
export function showStream(root, route, { feed, signal, navigate, onTopic }) {
  const { name, segment } = route;
  const stream = new StreamFeed(name, segment, onTopic);
  // Appends and consumers concern a topic, not one of its segments.
  const links = Object.entries(LABELS)
    .filter(([view]) => (view !== "append" && view !== "consumers") || segment === null)
    .map(([view, label]) => ({ view, label, href: streamHref(name, { segment, view: view === firstView(segment) ? null : view }) }));
  const files = makeFilesSummary(name, signal);
  const onErased = () => {
    void recount();
    if (shown.view === "records" || shown.view === "live") showView(shown, erasureNotice());
  };
  const erasure = makeErasurePanel({ feed, signal, onErased });
  const parts = makeLayout(name, stream, { files, erasure }, navigate);
  root.append(parts.head, parts.missing, parts.present);

  const filter = new RecordFilter();
  let viewAbort = null;
  let shown = null;
  const update = (next) => {
    const wanted = { view: links.some((link) => link.view === next.view) ? next.view : firstView(segment), from: next.from };
    const isFilterNew = filter.follow(next);
    markTabs(parts.tabs, links, wanted.view);
    if (segment === null && wanted.view !== shown?.view) void files.show(wanted.view);
    if (isFilterNew || wanted.view !== shown?.view || wanted.from !== shown.from) showView(wanted);
    if (wanted.view === "records" || wanted.view === "live") filter.showInAddress();
  };
  const showView = (wanted, notice = null) => {
    const { view, from } = wanted;
    shown = wanted;
    viewAbort?.abort();
    viewAbort = new AbortController();
    const container = element("div", { class: "view" }, notice);
    parts.view.replaceChildren(container);
    if (needsHead(view) && stream.denied.has("problem")) {
      return container.append(deniedNotice(stream.problem));
    }
    const onSearch = () => (shown.from = null);
    VIEWS[view](container, { name, segment, from, stream, filter, signal: viewAbort.signal, navigate, onSearch });
    // Files belong to a whole topic, not to one of its segments.
    if (view === "details" && segment === null) showFilesPanel(container, { name, stream, feed, signal: viewAbort.signal });
  };
  signal.addEventListener("abort", () => {
    viewAbort?.abort();
    stream.stop();
  });
  stream.onChange = () => {
    parts.show(stream);
    if (needsHead(shown.view) && stream.denied.has("problem")) showView(shown);
  };
  stream.onRecreated = () => {
    // A running live tail switches to the new stream by itself and shows a notice.
    const { live } = parts.view.firstElementChild.dataset;
    if (live === undefined || live === "gone" || live === "closed") showView(shown);
  };
  feed.listen(() => {
    if (feed.link === "live") void stream.refresh();
  }, signal);
  const recount = watchCount(stream, feed, signal);
  const showTotals = (totals) => {
    stream.totals = totals;
    parts.show(stream);
  };
  const readTotals = segment === null ? watchTotals(name, feed, signal, showTotals) : async () => {};
  stream.refreshTotals = () => Promise.all([readTotals(), recount()]);
  if (permissions.refusalOf(REQUESTS.describeStream) === null) erasure.follow(name);
  void stream.refresh();
  update(route);
  return { update };
}

function needsHead(view) {
  return view !== "details" && (view !== "append" || permissions.refusalOf(REQUESTS.append) !== null);
}

/** A token that may only append has no use for the records. */
function firstView(segment) {
  const mayOnlyAppend = permissions.refusalOf(REQUESTS.readStream) !== null && permissions.refusalOf(REQUESTS.append) === null;
  return mayOnlyAppend && segment === null ? "append" : "records";
}

function makeLayout(name, stream, { files, erasure }, navigate) {
  const tags = element("p", { class: "tags" });
  const tiles = element("div", { class: "tiles small-tiles stream-tiles" });
  const problem = element("p", { class: "form-problem", role: "alert" });
  const actions = {
    settings: element("button", { type: "button", onclick: () => openSettingsDialog(name, stream, files) }, "Settings"),
    close: element("button", { type: "button", onclick: () => openCloseDialog(name, stream) }, "Close"),
    trim: element("button", { type: "button", onclick: () => openTrimDialog(name, stream) }, "Trim"),
    delete: element("button", { type: "button", class: "danger-quiet", onclick: () => openDeleteDialog(name, stream, navigate) }, "Delete"),
  };
  // Each dialog shows the stream's state first.
  restrict(actions.settings, REQUESTS.changeStream, REQUESTS.describeStream);
  restrict(actions.close, REQUESTS.closeStream, REQUESTS.describeStream);
  restrict(actions.trim, REQUESTS.trimStream, REQUESTS.describeStream);
  restrict(actions.delete, REQUESTS.deleteStream, REQUESTS.describeStream);
  const { segment } = stream;
  const subtitle = segment === null ? null : element("span", { class: "segment-title" }, `segment ${segment}`);
  // A topic is closed and deleted as a whole.
  const head = pageHead(name, subtitle, tags, segment === null ? Object.values(actions) : [actions.trim]);
  const tabs = element("nav", { class: "tabs", "aria-label": "Views of this stream" });
  const view = element("div");
  const present = element("div", {}, tiles, problem, erasure.root, files.notice, tabs, view);
  const missing = element(
    "div",
    { class: "panel empty", hidden: true },
    segment === null ? missingStream(name, navigate) : missingSegment(name),
  );
  const show = ({ head: known, inspection, totals, count, isMissing, problem: headProblem, inspectionProblem, denied }) => {
    present.hidden = isMissing;
    missing.hidden = !isMissing;
    for (const button of Object.values(actions)) button.disabled = (known === null && !denied.has("problem")) || isMissing;
    actions.close.disabled ||= known?.isClosed === true;
    // A missing permission is reported by the tabs that need it.
    const failures = [denied.has("problem") ? null : headProblem, denied.has("inspectionProblem") ? null : inspectionProblem];
    setText(problem, isMissing ? "" : (failures[0] ?? failures[1] ?? ""));
    if (isMissing) return;
    if (subtitle !== null) setText(subtitle, `${stream.noun} ${segment}`);
    if (known !== null) renderWhenChanged(tags, known, () => [...headTags(known), files.tag, ...childLinks(name, known)]);
    renderWhenChanged(tiles, [known, inspection, totals, count], () =>
      statTiles(known, inspection, count, segment === null ? (totals ?? {}) : null),
    );
  };
  for (const button of Object.values(actions)) button.disabled = true;
  tiles.append(...statTiles(null, null, null, segment === null ? {} : null));
  return { head, tabs, view, present, missing, show };
}

function missingStream(name, navigate) {
  const create = element("button", { type: "button", onclick: () => openCreateDialog(name, navigate) }, "Create it");
  return [
    element("h2", {}, "Stream not found"),
    element("p", {}, "It was never created, was deleted, or has expired."),
    restrict(create, REQUESTS.createStream),
    element("a", { href: streamsHref() }, "All streams"),
  ];
}

function missingSegment(name) {
  return [
    element("h2", {}, "Segment not found"),
    element("p", {}, "It never existed, was removed after its last record was trimmed, or its topic was deleted."),
    element("a", { href: streamHref(name) }, "Show the topic"),
  ];
}

function childLinks(name, { nextSegments }) {
  return nextSegments.map((segment) =>
    element("a", { class: "tag", "data-state": "topic", href: streamHref(name, { segment }) }, `continues in segment ${segment}`),
  );
}

/** The offsets are more recent than the count, so they are shown while they have no gaps. */
function recordCountOf({ startOffset, nextOffset }, count) {
  if (count?.mayHaveGaps) return formatRecordCount(count.records, !count.isExact);
  return formatRecordCount(nextOffset - startOffset, count === null && nextOffset > startOffset);
}

/** `totals` is null for a segment. */
function statTiles(head, inspection, count, totals) {
  const rows = [
    ["Records", head === null ? NO_VALUE : recordCountOf(head, count)],
    ...(totals === null ? [] : [["Stored size", formatBytes(totals.bytes)]]),
    ["First offset", head === null ? NO_VALUE : formatCount(head.startOffset)],
    ["Next offset", head === null ? NO_VALUE : formatCount(head.nextOffset)],
    ["Objects", inspection === null ? NO_VALUE : objectCount(inspection.objects)],
    ["Producers", formatCount(inspection?.serving?.producers.count)],
  ];
  return rows.map(([label, value]) => statTile(label, value));
}

/** The node returns only the newest objects, so the count may be a lower bound. */
export function objectCount({ isComplete, items }) {
  return `${formatCount(items.length)}${isComplete ? "" : "+"}`;
}
