/**
 * The part of a stream's settings that a client needs: their sections, types, defaults and headers. `stream-settings.ts` adds the
 * descriptions, flags and Kafka configs, which would be 7 kB of a web page's script.
 */
import {
  CONTENT_TYPE_BYTES_MAX,
  FILES_INTERVAL_MS_DEFAULT,
  FILES_INTERVAL_MS_MAX,
  FILES_INTERVAL_MS_MIN,
  KAFKA_BATCH_BYTES_DEFAULT,
  PARTITIONS_MAX,
  TABLE_RETENTION_DAYS_MAX,
  TOPIC_SEGMENTS_MAX,
} from "../domain/limits.ts";
import { MIB } from "../lib/units.ts";
import { listSettings, settingsWith, type TypeDeclaration, type TypedSetting } from "./setting.ts";

export const SETTING_TYPES = {
  contentType: {
    section: "basics",
    type: { kind: "text", noun: "a media type such as application/json", lengthMax: CONTENT_TYPE_BYTES_MAX },
  },
  partitions: { section: "basics", type: { kind: "number", min: 1, max: PARTITIONS_MAX } },
  retentionMs: { section: "retention", key: "ms", type: { kind: "duration" }, default: null, header: { name: "Retention-Ms" } },
  retentionBytes: { section: "retention", key: "bytes", type: { kind: "size" }, default: null, header: { name: "Retention-Bytes" } },
  compact: { section: "compaction", type: { kind: "boolean" }, default: false, header: { name: "Compact" } },
  tombstoneRetentionMs: { section: "compaction", type: { kind: "duration" }, default: 86_400_000 },
  compactMinLagMs: { section: "compaction", type: { kind: "duration" }, default: 0 },
  compactMaxLagMs: { section: "compaction", type: { kind: "duration", min: 1 }, default: null },
  compactDirtyRatio: { section: "compaction", type: { kind: "fraction" }, default: 0.5 },
  compactRetention: { section: "compaction", type: { kind: "choice", choices: ["apply", "ignore"] }, default: null },
  kafkaMaxMessageBytes: { section: "kafka", type: { kind: "size", max: 2 ** 31 - 1 }, default: KAFKA_BATCH_BYTES_DEFAULT },
  kafkaTimestampType: { section: "kafka", type: { kind: "choice", choices: ["CreateTime", "LogAppendTime"] }, default: "CreateTime" },
  kafkaTimestampAheadMs: { section: "kafka", type: { kind: "duration" }, default: 3_600_000 },
  valueFormat: { section: "schemas", type: { kind: "choice", choices: ["registry"] }, default: null, header: { name: "Value-Format" } },
  keyFormat: { section: "schemas", type: { kind: "choice", choices: ["registry"] }, default: null, header: { name: "Key-Format" } },
  schemaContext: {
    section: "decoding",
    type: { kind: "text", noun: "a context of the schema registry, such as .staging", lengthMax: 255 },
    default: null,
  },
  avroBytes: { section: "decoding", type: { kind: "choice", choices: ["raw", "prefixed"] }, default: null },
  protected: { section: "protection", type: { kind: "boolean" }, default: false, header: { name: "Protected" } },
  minSegments: { section: "scaling", type: { kind: "number", min: 1, max: TOPIC_SEGMENTS_MAX } },
  maxSegments: { section: "scaling", type: { kind: "number", min: 1, max: TOPIC_SEGMENTS_MAX } },
  splitRecordsPerSec: { section: "scaling", type: { kind: "number", min: 1 }, default: 10_000 },
  splitBytesPerSec: { section: "scaling", type: { kind: "size", min: 1 }, default: 10 * MIB },
  splitAfterMs: { section: "scaling", type: { kind: "duration" }, default: 10_000 },
  mergeAfterMs: { section: "scaling", type: { kind: "duration" }, default: 5 * 60_000 },
  files: { section: "files", key: "format", type: { kind: "choice", choices: ["parquet", "jsonl", "iceberg"] }, default: null },
  filesIntervalMs: {
    section: "files",
    key: "intervalMs",
    type: { kind: "duration", min: FILES_INTERVAL_MS_MIN, max: FILES_INTERVAL_MS_MAX },
    default: FILES_INTERVAL_MS_DEFAULT,
  },
  tableRetentionDays: { section: "table", type: { kind: "number", min: 1, max: TABLE_RETENTION_DAYS_MAX }, default: null },
  columns: { section: "columns", type: { kind: "columns" } },
} as const satisfies Record<string, TypeDeclaration & { section: string }>;

/** The sections that need code of their own, because not every stream has them or because they are not stored with the others. */
export const SPECIAL_SECTIONS = ["basics", "scaling", "files"] as const;

/** True for a setting that every stream and topic has. */
export function isCommonSetting({ section }: TypedSetting): boolean {
  return !SPECIAL_SECTIONS.some((special) => special === section);
}

/** The columns are left out, because they are a list. */
export const TYPED_SETTINGS = listSettings(SETTING_TYPES).filter(({ name }) => name !== "columns");
export const TYPED_HEADER_SETTINGS = settingsWith("header", TYPED_SETTINGS);

export function typedSettingsIn(section: "scaling" | "files"): readonly TypedSetting[] {
  return TYPED_SETTINGS.filter((setting) => setting.section === section);
}
