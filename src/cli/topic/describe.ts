/** `pico topic describe`: prints a topic's settings, segments and latest decisions. */
import type { TopicHandle } from "../../client/topic/handle.ts";
import type { TopicLayout } from "../../client/topic/layout.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import type { Clock } from "../../lib/clock.ts";
import { type ClientSettings, readClientSettings } from "../connection/client-flags.ts";
import { openStream, openTopic } from "../connection/open-stream.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { printNote } from "../framework/print-note.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { printLines } from "../output/stream-lines.ts";
import { printColumnNames } from "../streams/column-names.ts";
import { printColumnNotes } from "./column-notes.ts";
import { decisionTable, hotKeyTable, layoutJson, type SegmentExtent, segmentTable } from "./layout-lines.ts";
import { describeCommon, settingsJson, settingsLines } from "./settings-lines.ts";
import { findTrimmingQueues } from "./trimming-queues.ts";

const EXTENT_REQUESTS_MAX = 8;
/** The command must stay useful while an owner does not respond. */
const OWNERS_WAIT_MS = 5000;
const MIXED_PARTITIONERS_NOTE =
  "some keys are in the partitions that librdkafka chooses, and others in those of Java's and PicoMQ's clients, so a key that both write " +
  "is in two partitions, and its records are not in order; set partitioner=murmur2_random in librdkafka's producers";

export const TOPIC_DESCRIBE_COMMAND: CommandDefinition = {
  name: "describe",
  summary: "print the settings, and each segment with its key range, owner and load",
  description: [
    `Prints the settings, for example "name=/orders partitions=8 ${describeCommon({ retentionMs: 7 * 86_400_000 })}". While files are on, ` +
      "their format, number, lag in records, location and any error follow. Each queue that removes finished jobs from it gets a " +
      "line. For a plain stream, that is all.",
    "For a topic, a table follows with each partition or active segment: its share of the keys, the node that owns it, its recent " +
      'appends per second, and its first and next sequence numbers. A "-" is unknown. The latest splits and merges come last, with ' +
      "their reasons, including those that were skipped.",
    "A key that carries most of the load of an overloaded segment is listed as a hot key. It is named only if the token may read the topic.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    { ...defineCallFlag("--all", null, "also list the sealed segments, which splits and merges leave behind", null), short: "-a" },
    defineCallFlag("--json", null, "print everything as one JSON object", null),
  ],
  isClient: true,
  examples: [
    { line: "pico topic describe /orders", description: "show how the topic is spread, and why" },
    { line: "pico topic describe /orders --json | jq '.segments[].owner'", description: "print the owner of each segment" },
  ],
  async run({ operands: [operand = ""], values, self }) {
    const client = await readClientSettings(values, self);
    const topic = openTopic(client, operand);
    const isJson = values.isOn("--json");
    const settings = await topic.settings();
    const trimmedBy = client.protocol === "pico" ? await findTrimmingQueues(self, client, topic.name) : [];
    const json = { ...settingsJson(topic.name, settings), ...(trimmedBy.length > 0 && { trimmedBy }) };
    const lines = [...settingsLines(topic.name, settings), ...trimmedBy.map((queue) => `trimmed-by-queue=${toPlainLine(queue)}`)];
    if (!isJson) {
      printColumnNames(self, settings.columns);
      printColumnNotes({ self, values }, settings.filesStatus?.columnNotes ?? []);
    }
    if (settings.kind === "stream") {
      await printLines(self, isJson ? [JSON.stringify(json)] : lines);
      return 0;
    }
    const layout = await topic.describe({ activeOnly: !values.isOn("--all"), hotKeys: true });
    const [extents, hasMixedPartitioners] = await Promise.all([
      readExtents(client, layout, self.clock),
      layout.kind === "partitioned" ? checkPartitioners(topic, self.clock) : undefined,
    ]);
    if (isJson) {
      const segments = layout.segments.map((segment) => ({ ...segment, start: null, next: null, ...extents.get(segment.id) }));
      await printLines(self, [JSON.stringify({ ...json, ...layoutJson(layout), hasMixedPartitioners, segments })]);
      return 0;
    }
    const tables = [segmentTable(layout, extents), hotKeyTable(layout.hotKeys ?? []), decisionTable(layout.decisions)].filter(
      (table) => table.length > 0,
    );
    await printLines(self, [...lines, ...(layout.isClosed ? ["closed=true"] : []), ...tables.flatMap((table) => ["", ...table])]);
    if (hasMixedPartitioners === true) printNote(self, MIXED_PARTITIONERS_NOTE);
    return 0;
  },
};

/** Returns undefined if the token may not read the records, or if their owners fail to respond in time. */
async function checkPartitioners(topic: TopicHandle, clock: Clock): Promise<boolean | undefined> {
  const deadline = new AbortController();
  const timer = clock.schedule(OWNERS_WAIT_MS, () => deadline.abort());
  const layout = await topic.describe({ partitioners: true, signal: deadline.signal }).catch(() => null);
  timer.cancel();
  return layout?.hasMixedPartitioners;
}

/** Only its owner knows where a segment ends. The result lacks the segments whose owners failed to respond in time. */
async function readExtents(client: ClientSettings, layout: TopicLayout, clock: Clock): Promise<ReadonlyMap<number, SegmentExtent>> {
  const extents = new Map<number, SegmentExtent>();
  const deadline = new AbortController();
  const timer = clock.schedule(OWNERS_WAIT_MS, () => deadline.abort());
  await mapConcurrently(layout.segments, EXTENT_REQUESTS_MAX, async ({ id }) => {
    const info = await openStream(client, layout.name, null, { segment: id })
      .head(deadline.signal)
      .catch(() => null);
    if (info !== null) extents.set(id, { start: info.start, next: info.next });
  });
  timer.cancel();
  return extents;
}
