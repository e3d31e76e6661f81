/** A topic's Details tab: its identity and retention, and the policy of an elastic topic. */
import { element, renderWhenChanged } from "../dom.js";
import { formatBytes, formatCount, formatDuration } from "../format.js";
import { definitionList, panel } from "../pages/details-view.js";
import { errorMessage } from "../requests.js";
import { readLimitedSize } from "../settings/limited-size.js";
import { formatRetention } from "../settings/retention.js";
import { readConfig } from "./api.js";
import { nounOf } from "./layout.js";

export async function showTopicDetailsView(container, { name, stream: topic, signal }) {
  const grid = element("div", { class: "detail-grid" });
  container.append(grid);
  await topic.waitForHead();
  if (signal.aborted) return;
  /** Measuring reads the store, so it is done once. */
  let size = null;
  const show = async () => {
    try {
      const config = await readConfig(name, signal);
      renderWhenChanged(grid, [config, topic.layout.version, size], () => panels(topic.layout, config, size));
    } catch (error) {
      const problem = errorMessage(error);
      renderWhenChanged(grid, problem, () => [panel("Details", element("p", { class: "empty-line" }, problem))]);
    }
  };
  topic.listen(show, signal);
  await show();
  size = await readLimitedSize(name, signal);
  if (!signal.aborted) await show();
}

function panels(layout, config, size) {
  const properties = [
    ["Topic id", String(layout.id)],
    ["Kind", layout.kind],
    ["Layout version", formatCount(layout.version)],
    [`Retention per ${nounOf(layout)}`, formatRetention(config)],
    ...(size === null ? [] : [[`Largest ${nounOf(layout)}`, `${size} before compression`]]),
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
