/** A topic's Details tab: its identity and retention, and the policy of an elastic topic. */
import { element, renderWhenChanged } from "../dom.js";
import { formatBytes, formatCount, formatDuration } from "../format.js";
import { definitionList, panel } from "../pages/details-view.js";
import { errorMessage } from "../requests.js";
import { formatRetention } from "../settings/retention.js";
import { readConfig } from "./api.js";
import { nounOf } from "./layout.js";

export async function showTopicDetailsView(container, { name, stream: topic, signal }) {
  const grid = element("div", { class: "detail-grid" });
  container.append(grid);
  await topic.waitForHead();
  if (signal.aborted) return;
  const show = async () => {
    try {
      const config = await readConfig(name, signal);
      renderWhenChanged(grid, [config, topic.layout.version], () => panels(topic.layout, config));
    } catch (error) {
      const problem = errorMessage(error);
      renderWhenChanged(grid, problem, () => [panel("Details", element("p", { class: "empty-line" }, problem))]);
    }
  };
  topic.listen(show, signal);
  await show();
}

function panels(layout, config) {
  const properties = [
    ["Topic id", String(layout.id)],
    ["Kind", layout.kind],
    ["Layout version", formatCount(layout.version)],
    [`Retention per ${nounOf(layout)}`, formatRetention(config)],
  ];
  const topic = panel("Topic", definitionList(properties));
  return layout.kind === "elastic" ? [topic, panel("Policy", definitionList(policyOf(config)))] : [topic];
}

function policyOf({ minSegments, maxSegments, splitRecordsPerSec, splitBytesPerSec, splitAfterMs, mergeAfterMs }) {
  return [
    ["Segments", `${minSegments} to ${maxSegments}`],
    ["Split above", `${formatCount(splitRecordsPerSec)} records/s or ${formatBytes(splitBytesPerSec)}/s`],
    ["Split when busy for", formatDuration(splitAfterMs)],
    ["Merge when quiet for", formatDuration(mergeAfterMs)],
  ];
}
