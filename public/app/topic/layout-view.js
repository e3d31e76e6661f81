/** The first tab of a topic: its segments or partitions, their owners and their load. */

import { element, renderWhenChanged } from "../dom.js";
import { formatCompact, formatNumberOf } from "../format.js";
import { makeDecisionList } from "./decision-list.js";
import { makeHotKeyTable } from "./hot-key-table.js";
import { activeOf, colorsOf, formatOwner, nounOf, totalLoad } from "./layout.js";
import { makePartitionGrid } from "./partition-grid.js";
import { makePartitionerNotice } from "./partitioner-notice.js";
import { makeRangeChart } from "./range-chart.js";
import { makeSegmentTable } from "./segment-table.js";
import { makeTrafficCharts } from "./traffic-charts.js";

export async function showLayoutView(container, { name, stream: topic, feed, signal }) {
  await topic.waitForHead();
  if (signal.aborted) return;
  const isElastic = topic.layout.kind === "elastic";
  const picture = isElastic ? makeRangeChart(name, signal) : makePartitionGrid(name);
  const lists = isElastic ? [makeSegmentTable(topic), makeDecisionList()] : [];
  const hotKeys = makeHotKeyTable();
  const notices = isElastic ? [] : [makePartitionerNotice(name, signal)];
  const legend = element("ul", { class: "node-legend", "aria-label": "Nodes" });
  const title = element("h2", {}, isElastic ? "Key ranges over time" : "Partitions and their records per second");
  container.append(
    element(
      "section",
      { class: "panel" },
      element("div", { class: "chart-head" }, title, legend),
      ...notices.map(({ node }) => node),
      picture.node,
    ),
  );
  if (isElastic) container.append(hotKeys.node, element("div", { class: "topic-lists" }, ...lists.map(({ node }) => node)));
  container.append(makeTrafficCharts(name, { feed, signal }));
  const show = () => {
    const entries = legendOf(topic.layout);
    renderWhenChanged(legend, entries, () => entries.map(legendItem));
    for (const part of [picture, hotKeys, ...notices, ...lists]) part.show(topic.layout);
  };
  topic.listen(show, signal);
  show();
}

function legendOf(layout) {
  const active = activeOf(layout);
  const colors = colorsOf(layout);
  const owners = [...colors.keys(), ...(layout.segments.some(({ owner }) => owner === null) ? [null] : [])];
  return owners.map((owner) => {
    const owned = active.filter((segment) => segment.owner === owner);
    const load = totalLoad(owned);
    const rate = load === null ? "" : `, ${formatCompact(load.recordsPerSec)}/s`;
    const note = owned.length === 0 ? "sealed segments only" : formatNumberOf(owned.length, nounOf(layout)) + rate;
    return { owner, color: colors.get(owner), note };
  });
}

function legendItem({ owner, color, note }) {
  return element("li", {}, element("span", { class: "dot", "data-node-color": color }), element("strong", {}, formatOwner(owner)), note);
}
