/** `pico create`: creates a stream if it does not exist. */
import { PicoError } from "../../lib/errors.ts";
import { OFFSET_MAX } from "../../lib/limits.ts";
import { readClientSettings } from "../connection/client-flags.ts";
import { openStream, openTopic } from "../connection/open-stream.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { invalidFlagValue } from "../framework/flag-values.ts";
import { readSeconds } from "../framework/quantities.ts";
import { filesFlags, readFilesFlags, warnAboutDefaultType } from "./files-flags.ts";
import { readRetentionFlags, retentionFlags } from "./retention-flags.ts";
import { readShapeFlags, shapeFlags } from "./shape-flags.ts";

const CONTENT_TYPE_DEFAULT = "application/octet-stream";

export const CREATE_COMMAND: CommandDefinition = {
  name: "create",
  summary: "create a stream or topic",
  description: [
    'Prints "created=true" on stderr, or "created=false" if the stream already exists with the same settings. Fails if it exists with ' +
      "different settings.",
    "Retention trims a stream's oldest records, and pico topic set changes it later. A TTL deletes the whole stream.",
    "A topic spreads one name over several streams, on any nodes, and keeps order per key. With --partitions it has a fixed number " +
      "of them, as in Kafka. With --segments it splits and merges with its load.",
    "With --files the server also writes the records as files that DuckDB, Spark or pandas can read. On a stream that exists without " +
      "files, it turns them on.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    ...shapeFlags("create a topic with this many partitions", "create a topic that splits and merges within these bounds"),
    defineCallFlag("--content-type", "TYPE", "content type of the stream's data", CONTENT_TYPE_DEFAULT),
    defineCallFlag("--ttl", "DURATION", "delete the stream after this long without a read or append: seconds, or as in 1h", "never"),
    ...retentionFlags("none"),
    ...filesFlags("off", "5m"),
  ],
  isClient: true,
  examples: [
    { line: "pico create /logs/app --content-type text/plain", description: "create a text stream" },
    { line: "pico create /sessions/42 --ttl 1h", description: "create a stream that expires after an hour without activity" },
    { line: "pico create /events --retention 7d --retention-bytes 10GiB", description: "keep a week of records, but at most 10 GiB" },
    { line: "pico create /orders --segments 1..64", description: "create a topic that scales with its load" },
    { line: "pico create /clicks --partitions 8 --retention 1d", description: "create a topic with eight partitions" },
    { line: "pico create /orders --files parquet --files-interval 1m", description: "also write a Parquet file every minute" },
  ],
  async run({ operands: [name = ""], values, self }) {
    const contentType = values.text("--content-type")?.text ?? CONTENT_TYPE_DEFAULT;
    const ttlSeconds = readSeconds(values, "--ttl", OFFSET_MAX);
    const { retentionMs = null, retentionBytes = null } = readRetentionFlags(values);
    const { files = null, filesIntervalMs } = readFilesFlags(values);
    const interval = values.text("--files-interval");
    if (interval !== null && files === null)
      throw invalidFlagValue(interval, "applies only to files; add --files parquet or --files jsonl");
    const settings = await readClientSettings(values, self);
    const shape = readShapeFlags(values);
    const common = {
      contentType,
      ...(retentionMs === null ? {} : { retentionMs }),
      ...(retentionBytes === null ? {} : { retentionBytes }),
      ...(files === null ? {} : { files }),
    };
    const isTopic = shape !== null && !("partitions" in shape && shape.partitions === 1);
    if (isTopic && ttlSeconds !== null) {
      throw new PicoError("settings", "--ttl does not apply to topics; use --retention to limit the age of records", { flag: "--ttl" });
    }
    const isNew = isTopic
      ? (await openTopic(settings, name).create({ ...common, ...shape })).isNew
      : await openStream(settings, name, null).create({ ...common, ...(ttlSeconds === null ? {} : { ttlSeconds }) });
    if (filesIntervalMs !== undefined) await openTopic(settings, name).updateSettings({ filesIntervalMs });
    if (files !== null && values.text("--content-type") === null) warnAboutDefaultType(self, name);
    self.errors.write(`created=${isNew}\n`);
    return 0;
  },
};
