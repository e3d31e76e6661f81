/** `pico create`: creates a stream if it does not exist. */

import { isStreamError, withDetail } from "../../client/core/errors/stream-error.ts";
import type { CreateOptions } from "../../client/core/stream/stream-handle.ts";
import { ENSURE_REMEDY } from "../../client/http/create-request.ts";
import type { EnsureOptions } from "../../client/topic/ensure.ts";
import { OFFSET_MAX } from "../../domain/limits.ts";
import { isDefaultType } from "../../lib/encoding/mime.ts";
import { PicoError } from "../../lib/errors.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { byName, type Setting } from "../../wire/setting.ts";
import { COMMON_SETTINGS, FILES_SETTINGS } from "../../wire/stream-settings.ts";
import { type ClientSettings, readClientSettings } from "../connection/client-flags.ts";
import { openStream, openTopic } from "../connection/open-stream.ts";
import { type CommandDetails, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { invalidFlagValue } from "../framework/flag-values.ts";
import { readSeconds } from "../framework/quantities.ts";
import { readSettingFlags, settingFlags } from "../framework/setting-flags.ts";
import { COLUMNS_FLAGS, changedColumns, readColumnFlags } from "./column-flags.ts";
import { printColumnNames } from "./column-names.ts";
import { warnAboutDefaultType } from "./default-type-warning.ts";
import { noteRetention } from "./retention-note.ts";
import { readShapeFlags, type ShapeRequest, shapeFlags } from "./shape-flags.ts";

const CONTENT_TYPE_DEFAULT = "application/octet-stream";
const UPDATE_REMEDY = "add --update, to change the settings that you name and keep the others";
const CREATE_SETTINGS = [...COMMON_SETTINGS, ...FILES_SETTINGS];

export const CREATE_COMMAND: CommandDetails = {
  description: [
    'Prints "created=true" on stderr, or "created=false" if the stream already exists with the same settings. Fails if it exists with ' +
      "different settings.",
    "With --update, it changes the settings given instead, and keeps the others, which suits a deploy script. It then adds partitions " +
      "if there are fewer, and never removes any.",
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
    ...settingFlags(CREATE_SETTINGS),
    ...COLUMNS_FLAGS,
    defineCallFlag("--update", null, "change the settings given, if the stream or topic exists", null),
  ],
  isClient: true,
  examples: [
    { line: "pico create /logs/app --content-type text/plain", description: "create a text stream" },
    { line: "pico create /sessions/42 --ttl 1h", description: "create a stream that expires after an hour without activity" },
    { line: "pico create /events --retention 7d --retention-bytes 10GiB", description: "keep a week of records, but at most 10 GiB" },
    { line: "pico create /prices --compact", description: "keep only the latest record of each key" },
    { line: "pico create /orders --segments 1..64", description: "create a topic that scales with its load" },
    { line: "pico create /clicks --partitions 8 --retention 1d", description: "create a topic with eight partitions" },
    { line: "pico create /clicks --partitions 8 --update", description: "create a topic, or keep what else has been set on it" },
    { line: "pico create /orders --files parquet --files-interval 1m", description: "also write a Parquet file every minute" },
  ],
  async run({ operands: [name = ""], values, self }) {
    const contentType = values.text("--content-type")?.text ?? CONTENT_TYPE_DEFAULT;
    const ttlSeconds = readSeconds(values, "--ttl", OFFSET_MAX);
    const given = readSettingFlags(CREATE_SETTINGS, values);
    const hasFiles = (given.files ?? null) !== null;
    for (const { name: field, flag } of FILES_SETTINGS) {
      const stray = hasFiles || field === "files" || flag === undefined ? null : values.text(flag.name);
      if (stray !== null) throw invalidFlagValue(stray, "applies only to files; add --files parquet, jsonl or iceberg");
    }
    const columnChange = readColumnFlags(values, null);
    if (columnChange?.added === "auto") {
      // Once a file exists, a field such as `timestamp` can no longer keep its name.
      const command = `pico topic set ${shellQuote(name)} --files ${given.files ?? "FORMAT"} --columns auto`;
      const remedy = `create the stream without --files and --columns, append some, then run ${command}`;
      throw new PicoError("settings", `--columns auto needs records; ${remedy}`, { flag: "--columns" });
    }
    const settings = await readClientSettings(values, self);
    const shape = readShapeFlags(values);
    // A create takes only the settings that have a header. The others are changed afterwards. Files must not start before their columns.
    // The protection must not come before the tuning of compaction, which it could refuse.
    const tunesCompaction = CREATE_SETTINGS.some(
      ({ name: field, section, header }) => section === "compaction" && !header && field in given,
    );
    const updates = values.isOn("--update");
    const isInCreate = (setting: Setting): boolean => {
      if (setting.name === "files") return columnChange === null && (hasFiles || !updates);
      if (setting.name === "protected") return !tunesCompaction || (updates && given.protected === false);
      return setting.header !== undefined;
    };
    // To an update, `none` means that a limit is to be removed.
    const read = (setting: Setting) => (updates ? given[setting.name] : (given[setting.name] ?? undefined));
    const common = { contentType, ...byName(CREATE_SETTINGS.filter(isInCreate), read) };
    const later = byName(CREATE_SETTINGS, (setting) => (isInCreate(setting) ? undefined : given[setting.name]));
    const isTopic = shape !== null && !("partitions" in shape && shape.partitions === 1);
    if (isTopic && ttlSeconds !== null) {
      throw new PicoError("settings", "--ttl does not apply to topics; use --retention to limit the age of records", { flag: "--ttl" });
    }
    const request = { ...common, ...(ttlSeconds === null ? {} : { ttlSeconds }) };
    const created = await (updates ? ensure : create)(settings, name, request, isTopic ? shape : null);
    // As in `ensure`, a table counts as Parquet files, and must not be ended by a request for those.
    if (updates && later.files === "parquet" && (await isTable(settings, name))) delete later.files;
    const columns =
      columnChange === null ? {} : { columns: await changedColumns(settings, name, { ...columnChange, keepsWidened: updates }, self) };
    if (Object.keys(later).length > 0 || columnChange !== null) {
      const changed = await openTopic(settings, name).updateSettings({ ...later, ...columns });
      if (columnChange !== null) printColumnNames(self, changed.columns);
    }
    const hasUnchosenType = values.text("--content-type") === null && isDefaultType(created.contentType ?? contentType);
    if (hasFiles && given.files !== "iceberg" && hasUnchosenType) warnAboutDefaultType(self, name);
    noteRetention(self, name, given, given);
    self.errors.write(`created=${created.isNew}\n`);
    return 0;
  },
};

interface Created {
  readonly isNew: boolean;
  /** The type that the stream has, or null if it is the one requested. */
  readonly contentType: string | null;
}

async function create(settings: ClientSettings, name: string, request: CreateOptions, shape: ShapeRequest | null): Promise<Created> {
  try {
    if (shape !== null) return await openTopic(settings, name).create({ ...request, ...shape });
    return { isNew: await openStream(settings, name, null).create(request), contentType: null };
  } catch (error) {
    throw isStreamError(error, "conflict") ? withDetail(error, error.detail.replace(ENSURE_REMEDY, UPDATE_REMEDY)) : error;
  }
}

async function isTable(settings: ClientSettings, name: string): Promise<boolean> {
  // An empty change returns the settings, and needs only the rights of the change that follows.
  return (await openTopic(settings, name).updateSettings({})).files === "iceberg";
}

function ensure(settings: ClientSettings, name: string, request: EnsureOptions, shape: ShapeRequest | null): Promise<Created> {
  return shape === null ? openStream(settings, name, null).ensure(request) : openTopic(settings, name).ensure({ ...request, ...shape });
}
