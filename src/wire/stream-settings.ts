/**
 * The settings of a stream or topic. Headers, the JSON configuration, the list of streams, CLI flags and output, Kafka configs, the
 * admin API and OpenAPI all read this table, and list the settings in its order. Each entry extends one in `stream-setting-types.ts`,
 * which is all that the client reads. `setting.ts` explains the fields.
 *
 * A setting outside the sections `basics`, `retention`, `scaling`, `files` and `columns` is an option. The server stores it under its
 * name, and `optionOf` reads it.
 *
 * A stream's TTL and expiry are not here, because they cannot be changed and each protocol has its own rules for them.
 */
import { TABLE_RETENTION_DAYS_MAX } from "../domain/limits.ts";
import {
  byName,
  type Declaration,
  listSettings,
  type Sections,
  type SettingValue,
  settingsWith,
  storedValue,
  type Values,
} from "./setting.ts";
import { isCommonSetting, SETTING_TYPES, type SPECIAL_SECTIONS } from "./stream-setting-types.ts";

export const STREAM_SETTINGS = {
  contentType: {
    ...SETTING_TYPES.contentType,
    description: "The type of the records. Only `application/octet-stream`, the default, can be changed, and that cannot be undone",
  },
  partitions: {
    ...SETTING_TYPES.partitions,
    description: "1 for a plain stream, null for an elastic topic. It can only grow, which remaps keys and makes a plain stream a topic",
  },
  retentionMs: {
    ...SETTING_TYPES.retentionMs,
    description: "Records older than this many milliseconds are trimmed",
    header: {
      ...SETTING_TYPES.retentionMs.header,
      requestText: "Trims records that are older than this many milliseconds.",
      responseText: "Age limit of the records in milliseconds",
    },
    flag: { name: "--retention", help: "trim records older than this, such as 12h or 7d; none for no limit", example: "7d" },
    kafka: {
      name: "retention.ms",
      text: "Records are kept this long after they were appended. -1 means no limit.",
      min: -1,
      broker: { name: "log.retention.ms", text: "A new topic keeps all its records." },
    },
  },
  retentionBytes: {
    ...SETTING_TYPES.retentionBytes,
    description: "All but the newest records that hold this many bytes are trimmed",
    header: {
      ...SETTING_TYPES.retentionBytes.header,
      requestText: "Trims all but the newest records that hold this many bytes.",
      responseText: "Size limit of the stream in bytes",
    },
    flag: {
      name: "--retention-bytes",
      help: "trim the oldest records beyond this size, such as 10GiB; none for no limit",
      example: "500MB or 10GiB",
    },
    kafka: {
      name: "retention.bytes",
      text: "Each partition keeps its newest records of this size. -1 means no limit.",
      broker: { name: "log.retention.bytes", text: "A new topic keeps all its records." },
    },
  },
  compact: {
    ...SETTING_TYPES.compact,
    description: "Removes the records that have a later one with the same key. Every record then needs a key",
    header: { ...SETTING_TYPES.compact.header, responseText: "`true` for a compacted stream" },
    flag: { name: "--compact", help: "keep only the latest record of each key" },
  },
  tombstoneRetentionMs: {
    ...SETTING_TYPES.tombstoneRetentionMs,
    description: "A tombstone stays for at least this many milliseconds after compaction has removed its key's values",
    flag: { name: "--tombstone-retention", help: "how long compaction keeps the record that deletes a key", example: "1d" },
    kafka: { name: "delete.retention.ms", broker: { name: "log.cleaner.delete.retention.ms", text: "The default of new topics." } },
  },
  compactMinLagMs: {
    ...SETTING_TYPES.compactMinLagMs,
    description: "Compaction leaves a record alone until it is this many milliseconds old",
    flag: { name: "--compact-min-lag", help: "compact only the records that are older than this", example: "1h" },
    kafka: { name: "min.compaction.lag.ms" },
  },
  compactMaxLagMs: {
    ...SETTING_TYPES.compactMaxLagMs,
    description: "Compaction starts once a new record is this many milliseconds old, however few there are",
    flag: { name: "--compact-max-lag", help: "compact once a new record is this old, however few there are", example: "1d" },
    kafka: { name: "max.compaction.lag.ms", min: 1, noLimit: "9223372036854775807" },
  },
  compactDirtyRatio: {
    ...SETTING_TYPES.compactDirtyRatio,
    description: "Compaction starts once new records make up this share of the stream's bytes",
    flag: { name: "--compact-dirty-ratio", help: "compact once new records make up this share of the bytes" },
    kafka: { name: "min.cleanable.dirty.ratio" },
  },
  compactRetention: {
    ...SETTING_TYPES.compactRetention,
    description: "Whether retention also trims a compacted stream, which it does unless this is `ignore`. Kafka's `cleanup.policy` sets it",
    flag: { name: "--compact-retention", help: "whether retention also trims a compacted stream; it does unless this is ignore" },
  },
  kafkaMaxMessageBytes: {
    ...SETTING_TYPES.kafkaMaxMessageBytes,
    description: "The largest batch that a Kafka producer may send. Its request must also fit in the server's `--max-request-size`",
    flag: { name: "--kafka-max-message", help: "the largest batch that a Kafka producer may send", example: "10MiB" },
    kafka: {
      name: "max.message.bytes",
      text: "The largest batch, as sent. Its request must also fit in socket.request.max.bytes.",
      broker: { name: "message.max.bytes", text: "The default of new topics." },
    },
  },
  kafkaTimestampType: {
    ...SETTING_TYPES.kafkaTimestampType,
    description: "With `LogAppendTime`, the time of the append replaces the event times that senders give their records",
    flag: { name: "--kafka-timestamp-type", help: "whether records keep their event times, which are Kafka's timestamps" },
    kafka: { name: "message.timestamp.type", broker: { name: "log.message.timestamp.type", text: "The default of new topics." } },
  },
  kafkaTimestampAheadMs: {
    ...SETTING_TYPES.kafkaTimestampAheadMs,
    description: "Event times, which are Kafka's timestamps, may be this many milliseconds ahead of the server's clock",
    flag: { name: "--kafka-timestamp-ahead", help: "how far a record's event time may be in the future", example: "1h" },
    kafka: { name: "message.timestamp.after.max.ms" },
  },
  valueFormat: {
    ...SETTING_TYPES.valueFormat,
    description: "With `registry`, the bodies are Avro, Protobuf or JSON with an id from the schema registry, and can be decoded",
    flag: { name: "--value-format", help: "decode the bodies with the server's schema registry" },
  },
  keyFormat: {
    ...SETTING_TYPES.keyFormat,
    description: "With `registry`, the keys have an id from the schema registry, and can be decoded",
    flag: { name: "--key-format", help: "decode the keys with the server's schema registry" },
  },
  schemaContext: {
    ...SETTING_TYPES.schemaContext,
    description:
      "The context of the registry from which the records have their ids. `.` is the default context, and with null it is searched for",
    flag: { name: "--schema-context", help: "take the schemas from this context of the registry; . is its default context" },
  },
  avroBytes: {
    ...SETTING_TYPES.avroBytes,
    description:
      "Whether a key or body whose whole Avro schema is `bytes` or a decimal has its length first. With null, one that may is not decoded",
    flag: { name: "--avro-bytes", help: "whether a key or body that is only Avro bytes or a decimal is prefixed with its length" },
  },
  protected: {
    ...SETTING_TYPES.protected,
    description: "Refuses a delete, a trim, a shorter retention and turning on compaction. Turning it off takes the right to delete",
    header: { ...SETTING_TYPES.protected.header, responseText: "`true` for a protected stream" },
    flag: { name: "--protected", help: "refuse a delete, a trim, a shorter retention and turning on compaction" },
    kafka: { name: "pico.protected", isOwn: true },
  },
  minSegments: {
    ...SETTING_TYPES.minSegments,
    description: "Elastic topics only: the fewest active segments",
  },
  maxSegments: {
    ...SETTING_TYPES.maxSegments,
    description: "Elastic topics only: the most active segments",
  },
  splitRecordsPerSec: {
    ...SETTING_TYPES.splitRecordsPerSec,
    description: "Elastic topics only: a segment splits above this many records per second",
    flag: {
      name: "--split-records",
      help: "split a segment that takes more records per second than this",
      problem: "is not a rate; use a whole number above 0, such as 5000",
    },
  },
  splitBytesPerSec: {
    ...SETTING_TYPES.splitBytesPerSec,
    description: "Elastic topics only: a segment splits above this many bytes per second",
    flag: { name: "--split-bytes", help: "split a segment that takes more than this per second, such as 10MiB", example: "500KB or 10MiB" },
  },
  splitAfterMs: {
    ...SETTING_TYPES.splitAfterMs,
    description: "Elastic topics only: how long the load must stay above a limit before a split",
    flag: { name: "--split-after", help: "how long the load must stay high before a split, such as 10s" },
  },
  mergeAfterMs: {
    ...SETTING_TYPES.mergeAfterMs,
    description: "Elastic topics only: how long two neighbours must stay quiet before a merge",
    flag: { name: "--merge-after", help: "how long the load must stay low before a merge, such as 5m" },
  },
  files: {
    ...SETTING_TYPES.files,
    description: "Turns files on or changes their format",
    flag: { name: "--files", help: "have the server write the records continuously as files, or as an Iceberg table" },
  },
  filesIntervalMs: {
    ...SETTING_TYPES.filesIntervalMs,
    description: "A file ends this many milliseconds after its first record",
    flag: {
      name: "--files-interval",
      help: "end each file this long after its first record, from 1s to 24h",
      problem: "is not a duration from 1s to 24h; use a number with s, m or h, such as 1m",
    },
  },
  tableRetentionDays: {
    ...SETTING_TYPES.tableRetentionDays,
    since: 18,
    description: "The table loses the rows that were appended on a day, in UTC, this many days after that day has ended",
    flag: {
      name: "--table-retention-days",
      help: "delete the table's rows that were appended more than this many whole days ago; none for no limit",
      problem: `is not a number of days; use a whole number from 1 to ${TABLE_RETENTION_DAYS_MAX} without a unit, such as 90`,
    },
    kafka: { name: "pico.table.retention.days", isOwn: true },
  },
  columns: {
    ...SETTING_TYPES.columns,
    description: "The typed columns of Parquet files and tables",
    flag: { name: "--columns", help: "add typed columns, such as page:string,user.id:long,at:timestamp" },
  },
} as const satisfies Record<keyof typeof SETTING_TYPES, Declaration>;

/** The columns are a list, which the CLI adds to and the export stores. Every other setting is one value. */
const { columns, ...SCALAR_SETTINGS } = STREAM_SETTINGS;

type Table = typeof SCALAR_SETTINGS;
type AllSections = Sections<Table>;

type CommonSection = Exclude<keyof AllSections, (typeof SPECIAL_SECTIONS)[number]>;

export type SectionValues<Section extends keyof AllSections> = Values<Table, { section: Section }>;
export type CommonValues = SectionValues<CommonSection>;
export type HeaderValues = Values<Table, { header: object }>;
type OptionValues = SectionValues<Exclude<CommonSection, "retention">>;

/** An absent field keeps its value. Null restores the default of an option. */
export type SettingsChange = { readonly [Section in (typeof SPECIAL_SECTIONS)[number] | "retention"]: Partial<AllSections[Section]> } & {
  readonly options: Readonly<Record<string, SettingValue>>;
};

/** The common settings as a stream or topic stores them. Each part is undefined while all its settings have their defaults. */
export interface StoredSections {
  readonly retention: AllSections["retention"] | undefined;
  readonly options: Readonly<Record<string, NonNullable<SettingValue>>> | undefined;
}

export const SETTINGS = listSettings(SCALAR_SETTINGS);
export const COLUMN_SETTINGS = listSettings({ columns });
/** The settings that every stream and topic has. */
export const COMMON_SETTINGS = SETTINGS.filter(isCommonSetting);
export const OPTION_SETTINGS = COMMON_SETTINGS.filter(({ section }) => section !== "retention");
export const RETENTION_SETTINGS = SETTINGS.filter(({ section }) => section === "retention");
export const HEADER_SETTINGS = settingsWith("header", SETTINGS);
export const SCALING_SETTINGS = SETTINGS.filter(({ section }) => section === "scaling");
export const DECODING_SETTINGS = SETTINGS.filter(({ section }) => section === "decoding");
export const FORMAT_SETTINGS = [...SETTINGS.filter(({ section }) => section === "schemas"), ...DECODING_SETTINGS];
export const FILES_SETTINGS = SETTINGS.filter(({ section }) => section === "files");

/** Returns the values that a stream's state reports. Pass `{}` for their defaults. */
export function headerValues(stored: Partial<StoredSections>): HeaderValues {
  return byName(HEADER_SETTINGS, (setting) => storedValue(setting, stored)) as HeaderValues;
}

/** Returns an option of a stream or topic, or its default. */
export function optionOf<Name extends keyof OptionValues>({ options }: Partial<StoredSections>, name: Name): OptionValues[Name] {
  return (options?.[name] ?? STREAM_SETTINGS[name].default) as OptionValues[Name];
}

/** Sorts valid values, given by name, into their sections. */
export function toChange(values: Readonly<Record<string, SettingValue>>): SettingsChange {
  const change: Record<string, object> = {
    options: byName(OPTION_SETTINGS, ({ name, default: fallback }) => (values[name] === fallback ? null : values[name])),
  };
  for (const { name, section, key } of SETTINGS.filter((setting) => !OPTION_SETTINGS.includes(setting))) {
    change[section] = { ...change[section], ...(name in values && { [key]: values[name] }) };
  }
  return change as SettingsChange;
}

/** Returns what a new stream with these valid values stores. */
export function toStored(values: Readonly<Record<string, SettingValue>>): StoredSections {
  const { retentionMs: ms = null, retentionBytes: bytes = null } = values as Partial<CommonValues>;
  const options = byName(OPTION_SETTINGS, ({ name, default: fallback }) =>
    values[name] === fallback ? undefined : (values[name] ?? undefined),
  );
  return {
    retention: ms === null && bytes === null ? undefined : { ms, bytes },
    options: Object.keys(options).length === 0 ? undefined : options,
  };
}

/**
 * Returns words such as `compact=false` for the options that a create asks for and `existing` lacks. An option that it leaves at the
 * default does not count, so that a program that does not know the option can still create the stream if it is missing.
 */
export function differingOptions(requested: Partial<StoredSections>, existing: Partial<StoredSections>): string[] {
  return settingsWith("header", OPTION_SETTINGS)
    .filter((setting) => ![setting.default, storedValue(setting, existing)].includes(storedValue(setting, requested)))
    .map((setting) => `${setting.name}=${storedValue(setting, existing)}`);
}
