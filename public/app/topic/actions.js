/** Dialogs for the actions that concern a topic's segments: split, merge, growth and trim. */
import { confirmByName, openDialog, showToast } from "../dialogs.js";
import { element, field } from "../dom.js";
import { formatCount } from "../format.js";
import { confirmTrim } from "../pages/trim-dialog.js";
import { GROWTH_TEXT } from "../settings/consequences.js";
import { PARTITIONS_MAX } from "../streams-api.js";
import { changeConfig, reshapeTopic } from "./api.js";
import { nounOf } from "./layout.js";

export function openSplitDialog(topic, id) {
  openDialog({
    title: `Split segment ${id}`,
    content: element(
      "p",
      {},
      "Two new segments each take about half of its recent load. Its records stay readable, and each key stays in order.",
    ),
    submitLabel: "Split",
    submit: async () => showToast(`Split segment ${id} into ${await reshape(topic, { split: id }, id)}`),
  });
}

export function openMergeDialog(topic, ids) {
  const both = `segments ${ids.join(" and ")}`;
  openDialog({
    title: `Merge ${both}`,
    content: element("p", {}, "One new segment takes both key ranges. Their records stay readable, and each key stays in order."),
    submitLabel: "Merge",
    submit: async () => showToast(`Merged ${both} into ${await reshape(topic, { merge: ids }, ids[0])}`),
  });
}

/** Returns the ids of the new segments as text. */
async function reshape(topic, change, parentId) {
  const { decisions } = await reshapeTopic(topic.name, change);
  await topic.refreshAll();
  return decisions.find(({ segments }) => segments.includes(parentId))?.children.join(" and ") ?? "new segments";
}

export function openGrowDialog(topic) {
  const { name, layout } = topic;
  const least = layout.segments.length + 1;
  const count = element("input", { type: "number", min: least, max: PARTITIONS_MAX, step: "1", required: true, value: least });
  confirmByName({
    title: "Add partitions",
    name,
    noun: "topic",
    consequence: GROWTH_TEXT,
    fields: [field("Partitions", count, `The new total, from ${formatCount(least)} to ${formatCount(PARTITIONS_MAX)}`)],
    submitLabel: "Add partitions",
    isReady: () => count.validity.valid,
    submit: async () => {
      const { partitions } = await changeConfig(name, { partitions: count.valueAsNumber });
      showToast(`${name} has ${formatCount(partitions)} partitions`);
      await topic.refreshAll();
    },
  });
}

/** Offsets belong to one segment, so the dialog asks for the segment and then shows its offsets. */
export function openTopicTrimDialog(topic) {
  const { name, layout } = topic;
  const noun = nounOf(layout);
  const options = layout.segments.map(({ id, state }) => element("option", { value: id }, state === "sealed" ? `${id} (sealed)` : `${id}`));
  const segment = element("select", {}, options);
  const segmentField = field(noun === "segment" ? "Segment" : "Partition", segment);
  confirmTrim({ name, stream: topic, noun, title: `Trim a ${noun}`, segmentOf: () => segment.value, segmentField });
}
