/** `pico topic set`: changes a topic's settings. */
import type { TopicPolicy, TopicSettingsChanges } from "../../client/topic/settings.ts";
import { PicoError } from "../../lib/errors.ts";
import { isDefaultType } from "../../lib/mime.ts";
import { readClientSettings } from "../connection/client-flags.ts";
import { openTopic } from "../connection/open-stream.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue } from "../framework/flag-values.ts";
import { parseDuration, parseSize } from "../framework/quantities.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { printLines } from "../output/stream-lines.ts";
import { filesFlags, readFilesFlags, warnAboutDefaultType } from "../streams/files-flags.ts";
import { readRetentionFlags, retentionFlags } from "../streams/retention-flags.ts";
import { readShapeFlags, shapeFlags } from "../streams/shape-flags.ts";
import { settingsJson, settingsLines } from "./settings-lines.ts";

/** How each kind of value is parsed, and what to write instead of an invalid one. */
const QUANTITIES = {
  NUMBER: { parse: parseCount, remedy: "is not a rate; use a whole number above 0, such as 5000" },
  SIZE: { parse: parseSize, remedy: "is not a size; use bytes or a number with a unit, such as 500KB or 10MiB" },
  DURATION: { parse: parseDuration, remedy: "is not a duration; use a number with ms, s, m, h, d or w, such as 30s" },
} as const;

const POLICY_FLAGS: readonly (readonly [flag: string, member: keyof TopicPolicy, value: keyof typeof QUANTITIES, help: string])[] = [
  ["--split-records", "splitRecordsPerSec", "NUMBER", "split a segment that takes more records per second than this"],
  ["--split-bytes", "splitBytesPerSec", "SIZE", "split a segment that takes more than this per second, such as 10MiB"],
  ["--split-after", "splitAfterMs", "DURATION", "how long the load must stay high before a split, such as 10s"],
  ["--merge-after", "mergeAfterMs", "DURATION", "how long the load must stay low before a merge, such as 5m"],
];

export const TOPIC_SET_COMMAND: CommandDefinition = {
  name: "set",
  summary: "change retention, type, files, partitions, or the bounds and policy of segments",
  description: [
    "Changes the given settings, keeps the others, and prints them all as pico topic describe does. Records beyond a lowered limit " +
      "are trimmed, which cannot be undone.",
    "--partitions grows a partitioned topic, or makes a stream partition 0 of one. It cannot be undone, and remaps keys as in Kafka: " +
      "a key's new records may go to another partition than its old ones.",
    "--files turns the continuous export on or off, or changes its format. Files that are already written stay.",
    "--content-type gives a type to a stream that has application/octet-stream, as those of Kafka clients do. It cannot be undone. " +
      "Durable Streams writers must then send the new type.",
    'The other flags apply to topics created with --segments. The value "default" resets --files-interval, or a --split or --merge flag.',
  ],
  operands: [STREAM_OPERAND],
  flags: [
    ...retentionFlags("unchanged"),
    defineCallFlag("--content-type", "TYPE", "replace the default content type, such as with application/json", "unchanged"),
    ...filesFlags("unchanged", "unchanged"),
    ...shapeFlags("grow to this many partitions", "split and merge within these bounds"),
    ...POLICY_FLAGS.map(([flag, , value, help]) => defineCallFlag(flag, value, help, null)),
    defineCallFlag("--json", null, "print the settings as a JSON object", null),
  ],
  isClient: true,
  examples: [
    { line: "pico topic set /orders --retention 30d", description: "keep records for 30 days" },
    { line: "pico topic set /orders --retention none --retention-bytes 10GiB", description: "limit only the size" },
    { line: "pico topic set /orders --files parquet", description: "write all records as Parquet files, from the oldest on" },
    { line: "pico topic set /clicks --content-type application/json", description: "declare that a Kafka topic holds JSON" },
    { line: "pico topic set /clicks --partitions 12", description: "grow to twelve partitions" },
    { line: "pico topic set /orders --segments 4..128 --split-bytes 2MiB", description: "keep at least four segments, and split sooner" },
  ],
  async run({ operands: [name = ""], values, self }) {
    const contentType = values.text("--content-type")?.text;
    const changes = {
      ...(contentType === undefined ? {} : { contentType }),
      ...readRetentionFlags(values),
      ...readFilesFlags(values),
      ...readShapeChanges(values),
      ...readPolicyFlags(values),
    };
    if (Object.keys(changes).length === 0) {
      const remedy = "pass --retention or --retention-bytes, or another flag from pico topic set --help";
      throw new PicoError("settings", `nothing to change; ${remedy}`, { flag: "--retention" });
    }
    const topic = openTopic(await readClientSettings(values, self), name);
    const settings = await topic.updateSettings(changes);
    if (changes.files && contentType === undefined && isDefaultType(settings.contentType ?? "")) warnAboutDefaultType(self, topic.name);
    const typeLines = contentType === undefined ? [] : [`content-type=${toPlainLine(settings.contentType ?? contentType)}`];
    const lines = [...settingsLines(topic.name, settings), ...typeLines];
    await printLines(self, values.isOn("--json") ? [JSON.stringify(settingsJson(topic.name, settings))] : lines);
    return 0;
  },
};

function readShapeChanges(values: FlagValues): TopicSettingsChanges {
  const shape = readShapeFlags(values);
  if (shape === null) return {};
  return "segments" in shape ? { minSegments: shape.segments.min, maxSegments: shape.segments.max } : shape;
}

function readPolicyFlags(values: FlagValues): Partial<TopicPolicy> {
  const changes: Partial<Record<keyof TopicPolicy, number | null>> = {};
  for (const [flag, member, quantity] of POLICY_FLAGS) {
    const given = values.text(flag);
    if (given === null) continue;
    const { parse, remedy } = QUANTITIES[quantity];
    const value = parse(given.text);
    if (value === null && given.text !== "default") throw invalidFlagValue(given, `${remedy}, or default`);
    changes[member] = value;
  }
  return changes;
}

function parseCount(text: string): number | null {
  return /^[1-9]\d{0,14}$/.test(text) ? Number(text) : null;
}
