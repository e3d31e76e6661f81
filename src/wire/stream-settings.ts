/**
 * The settings of a stream or topic. Headers, the JSON configuration, the list of streams, CLI flags and output, Kafka configs, the
 * client, the admin API and OpenAPI all read this table, and list the settings in its order. `setting.ts` explains the fields.
 *
 * A stream's TTL and expiry are not here, because they cannot be changed and each protocol has its own rules for them.
 */
import {
  CONTENT_TYPE_BYTES_MAX,
  FILES_INTERVAL_MS_DEFAULT,
  FILES_INTERVAL_MS_MAX,
  FILES_INTERVAL_MS_MIN,
  MIB,
  PARTITIONS_MAX,
  TOPIC_SEGMENTS_MAX,
} from "../lib/limits.ts";
import {
  byName,
  type Declaration,
  listSettings,
  type Sections,
  type Setting,
  type SettingValue,
  settingsWith,
  storedValue,
  type Values,
} from "./setting.ts";

export const STREAM_SETTINGS = {
  contentType: {
    section: "basics",
    type: { kind: "text", noun: "a media type such as application/json", lengthMax: CONTENT_TYPE_BYTES_MAX },
    description: "The type of the records. Only `application/octet-stream`, the default, can be changed, and that cannot be undone",
  },
  partitions: {
    section: "basics",
    type: { kind: "number", min: 1, max: PARTITIONS_MAX },
    description: "1 for a plain stream, null for an elastic topic. It can only grow, which remaps keys and makes a plain stream a topic",
  },
  retentionMs: {
    section: "retention",
    key: "ms",
    type: { kind: "duration" },
    default: null,
    description: "Records older than this many milliseconds are trimmed",
    header: {
      name: "Retention-Ms",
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
    section: "retention",
    key: "bytes",
    type: { kind: "size" },
    default: null,
    description: "All but the newest records that hold this many bytes are trimmed",
    header: {
      name: "Retention-Bytes",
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
  minSegments: {
    section: "scaling",
    type: { kind: "number", min: 1, max: TOPIC_SEGMENTS_MAX },
    description: "Elastic topics only: the fewest active segments",
  },
  maxSegments: {
    section: "scaling",
    type: { kind: "number", min: 1, max: TOPIC_SEGMENTS_MAX },
    description: "Elastic topics only: the most active segments",
  },
  splitRecordsPerSec: {
    section: "scaling",
    type: { kind: "number", min: 1 },
    default: 10_000,
    description: "Elastic topics only: a segment splits above this many records per second",
    flag: {
      name: "--split-records",
      help: "split a segment that takes more records per second than this",
      problem: "is not a rate; use a whole number above 0, such as 5000",
    },
  },
  splitBytesPerSec: {
    section: "scaling",
    type: { kind: "size", min: 1 },
    default: 10 * MIB,
    description: "Elastic topics only: a segment splits above this many bytes per second",
    flag: { name: "--split-bytes", help: "split a segment that takes more than this per second, such as 10MiB", example: "500KB or 10MiB" },
  },
  splitAfterMs: {
    section: "scaling",
    type: { kind: "duration" },
    default: 10_000,
    description: "Elastic topics only: how long the load must stay above a limit before a split",
    flag: { name: "--split-after", help: "how long the load must stay high before a split, such as 10s" },
  },
  mergeAfterMs: {
    section: "scaling",
    type: { kind: "duration" },
    default: 5 * 60_000,
    description: "Elastic topics only: how long two neighbours must stay quiet before a merge",
    flag: { name: "--merge-after", help: "how long the load must stay low before a merge, such as 5m" },
  },
  files: {
    section: "files",
    key: "format",
    type: { kind: "choice", choices: ["parquet", "jsonl"] },
    default: null,
    description: "Turns files on or changes their format",
    flag: { name: "--files", help: "have the server write the records as files continuously" },
  },
  filesIntervalMs: {
    section: "files",
    key: "intervalMs",
    type: { kind: "duration", min: FILES_INTERVAL_MS_MIN, max: FILES_INTERVAL_MS_MAX },
    default: FILES_INTERVAL_MS_DEFAULT,
    description: "A file ends this many milliseconds after its first record",
    flag: {
      name: "--files-interval",
      help: "end each file this long after its first record, from 1s to 24h",
      problem: "is not a duration from 1s to 24h; use a number with s, m or h, such as 1m",
    },
  },
} as const satisfies Record<string, Declaration>;

type Table = typeof STREAM_SETTINGS;
type AllSections = Sections<Table>;

/** The sections that need code of their own, because not every stream has them or because they are not stored with the others. */
const SPECIAL_SECTIONS = ["basics", "scaling", "files"] as const;
type CommonSection = Exclude<keyof AllSections, (typeof SPECIAL_SECTIONS)[number]>;

export type SectionValues<Section extends keyof AllSections> = Values<Table, { section: Section }>;
export type CommonValues = SectionValues<CommonSection>;
export type HeaderValues = Values<Table, { header: object }>;
export type HeaderSection = Table[keyof HeaderValues]["section"];

/** Has every section. An absent field keeps its value. */
export type SettingsChange = { readonly [Section in keyof AllSections]: Partial<AllSections[Section]> };

/** The common sections as a stream or topic stores them. A section is undefined while all its settings have their defaults. */
export type StoredSections = { readonly [Section in CommonSection]: AllSections[Section] | undefined };

export const SETTINGS = listSettings(STREAM_SETTINGS);
/** The settings that every stream and topic has. */
export const COMMON_SETTINGS = SETTINGS.filter(({ section }) => !SPECIAL_SECTIONS.some((special) => special === section));
export const HEADER_SETTINGS = settingsWith("header", SETTINGS);
export const SCALING_SETTINGS = SETTINGS.filter(({ section }) => section === "scaling");
export const FILES_SETTINGS = SETTINGS.filter(({ section }) => section === "files");

/** Returns the values that a stream's state reports. Pass `{}` for their defaults. */
export function headerValues(stored: Partial<StoredSections>): HeaderValues {
  return byName(HEADER_SETTINGS, (setting) => storedValue(setting, stored)) as HeaderValues;
}

/** Sorts valid values, given by name, into their sections. */
export function toChange(values: Readonly<Record<string, SettingValue>>): SettingsChange {
  const change: Record<string, object> = {};
  for (const { name, section, key } of SETTINGS) change[section] = { ...change[section], ...(name in values && { [key]: values[name] }) };
  return change as SettingsChange;
}

/** Returns what a new stream with these valid values stores. */
export function toStored(values: Readonly<Record<string, SettingValue>>): StoredSections {
  const effective = (setting: Setting) => values[setting.name] ?? setting.default;
  const used = new Set(COMMON_SETTINGS.filter((setting) => effective(setting) !== setting.default).map(({ section }) => section));
  const stored: Record<string, object | undefined> = {};
  for (const setting of COMMON_SETTINGS) {
    const { section, key } = setting;
    stored[section] = used.has(section) ? { ...stored[section], [key]: effective(setting) } : undefined;
  }
  return stored as StoredSections;
}
