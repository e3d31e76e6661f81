/** The page for one topic: its stats, and the Segments or Partitions, Records, Live tail, Append, Consumers and Details tabs. */
import { REQUESTS } from "../auth/permissions.js";
import { restrict } from "../auth/restrict.js";
import { watchTotals } from "../catalog/api.js";
import { element, renderWhenChanged, setText } from "../dom.js";
import { formatBytes, formatCompact, formatCount, formatRecordCount } from "../format.js";
import { showAppendView } from "../pages/append-view.js";
import { showConsumersView } from "../pages/consumers-view.js";
import { makeErasurePanel } from "../pages/erasure-panel.js";
import { showFilesPanel } from "../pages/files-panel.js";
import { makeFilesSummary } from "../pages/files-summary.js";
import { showLiveView } from "../pages/live-view.js";
import { erasureNotice, headTags, markTabs, pageHead, statTile } from "../pages/page-parts.js";
import { watchCount } from "../pages/record-counts.js";
import { openCloseDialog, openDeleteDialog } from "../pages/stream-actions.js";
import { streamHref } from "../routes.js";
import { RecordFilter } from "../search/filter.js";
import { withSearch } from "../search/view.js";
import { openSettingsDialog } from "../settings/edit-dialog.js";
import { openGrowDialog, openTopicTrimDialog } from "./actions.js";
import { showTopicDetailsView } from "./details-view.js";
import { TopicFeed } from "./feed.js";
import { activeOf, totalLoad } from "./layout.js";
import { showLayoutView } from "./layout-view.js";
import { showTopicRecordsView } from "./records-view.js";

const VIEWS = {
  layout: showLayoutView,
  records: withSearch(showTopicRecordsView),
  live: showLiveView,
  append: showAppendView,
  consumers: showConsumersView,
  details: showTopicDetailsView,
};

/** `head` is the response that showed the name to be a topic's. Calls `onReplaced` when it no longer is this topic's. */
export function showTopic(root, route, { feed, signal, navigate, head, onReplaced }) {
  const { name } = route;
  const isElastic = head.topicKind === "elastic";
  const topic = new TopicFeed(name, signal, onReplaced);
  const files = makeFilesSummary(name, signal);
  const button = (label, request, onclick, className = null) =>
    restrict(element("button", { type: "button", class: className, disabled: true, onclick }, label), request);
  const settings = button("Settings", REQUESTS.changeStream, () => openSettingsDialog(name, topic, files));
  const grow = button("Add partitions", REQUESTS.changeStream, () => openGrowDialog(topic));
  const close = button("Close", REQUESTS.closeStream, () => openCloseDialog(name, topic, "topic"));
  const others = [
    button("Trim", REQUESTS.trimStream, () => openTopicTrimDialog(topic)),
    button("Delete", REQUESTS.deleteStream, () => openDeleteDialog(name, topic, navigate), "danger-quiet"),
  ];
  const tags = element("p", { class: "tags" }, headTags(head), files.tag);
  const tiles = element("div", { class: "tiles small-tiles stream-tiles" }, statTiles(isElastic, topic));
  const problem = element("p", { class: "form-problem", role: "alert" });
  const tabs = element("nav", { class: "tabs", "aria-label": "Views of this topic" });
  const view = element("div");
  const onErased = () => {
    void recount();
    if (shown === "records" || shown === "live") showView(erasureNotice());
  };
  const erasure = makeErasurePanel({ feed, signal, onErased });
  erasure.follow(name);
  root.append(
    pageHead(name, null, tags, [settings, ...(isElastic ? [] : [grow]), close, ...others]),
    element("div", {}, tiles, problem, erasure.root, files.notice, tabs, view),
  );

  const recount = watchCount(topic, feed, signal);
  const readTotals = watchTotals(name, feed, signal, (totals) => {
    topic.totals = totals;
    tiles.replaceChildren(...statTiles(isElastic, topic));
  });
  topic.refreshTotals = () => Promise.all([readTotals(), recount()]);
  topic.listen(() => {
    setText(problem, topic.problem ?? "");
    if (topic.layout === null) return;
    for (const action of [grow, close]) action.disabled = topic.head.isClosed;
    for (const action of [settings, ...others]) action.disabled = false;
    renderWhenChanged(tags, topic.head, () => [...headTags(topic.head), files.tag]);
    tiles.replaceChildren(...statTiles(isElastic, topic));
  }, signal);

  const labels = {
    layout: isElastic ? "Segments" : "Partitions",
    records: "Records",
    live: "Live tail",
    append: "Append",
    consumers: "Consumers",
    details: "Details",
  };
  const links = Object.entries(labels).map(([key, label]) => ({
    view: key,
    label,
    href: streamHref(name, key === "layout" ? {} : { view: key }),
  }));
  const filter = new RecordFilter();
  let viewAbort = new AbortController();
  let shown = null;
  let shownPosition = null;
  const update = (wanted) => {
    const { position = null } = wanted;
    const key = wanted.view ?? (wanted.filter === undefined && position === null ? "layout" : "records");
    const isFilterNew = filter.follow(wanted);
    markTabs(tabs, links, key);
    if (key === "records" || key === "live") filter.showInAddress();
    if (key === shown && position === shownPosition && !isFilterNew) return;
    if (key !== shown) void files.show(key);
    shown = key;
    shownPosition = position;
    showView();
  };
  const showView = (notice = null) => {
    viewAbort.abort();
    viewAbort = new AbortController();
    const container = element("div", { class: "view" }, notice);
    view.replaceChildren(container);
    const onSearch = () => (shownPosition = null);
    void VIEWS[shown](container, {
      name,
      segment: null,
      position: shownPosition,
      stream: topic,
      feed,
      filter,
      signal: viewAbort.signal,
      navigate,
      onSearch,
    });
    if (shown === "details") showFilesPanel(container, { name, stream: topic, feed, signal: viewAbort.signal });
  };
  signal.addEventListener("abort", () => viewAbort.abort(), { once: true });
  feed.listen(() => {
    if (feed.link === "live") void topic.refresh();
  }, signal);
  void topic.refresh();
  update(route);
  return { update };
}

function statTiles(isElastic, { layout, totals, count: recordCount }) {
  // The catalog's figure may include gaps.
  const { records, isExact } = recordCount ?? { records: totals.records, isExact: totals.records === 0 };
  const active = layout === null ? [] : activeOf(layout);
  const count = (value) => formatCount(layout === null ? null : value);
  const load = totalLoad(active);
  const sealed = layout === null ? null : layout.segments.length - active.length + layout.omittedSegments;
  return [
    statTile("Records", formatRecordCount(records, !isExact)),
    statTile("Stored size", formatBytes(totals.bytes)),
    statTile(isElastic ? "Segments" : "Partitions", count(active.length)),
    ...(isElastic ? [statTile("Sealed", count(sealed))] : []),
    statTile("Nodes", count(new Set(active.flatMap(({ owner }) => owner ?? [])).size)),
    statTile("Records/s", formatCompact(load?.recordsPerSec)),
    statTile("Bytes/s", formatBytes(load?.bytesPerSec)),
  ];
}
