/** The commands with which streams are exported as files. A scope is a plain stream or a whole topic. */
import type { CommandDefinitions, CommandIn } from "./definition.ts";
import { changes, enumeration, flag, optional, struct, text, type ValueOf, varint } from "./field-format.ts";

/** Each is also the extension of its files. */
export const FILE_FORMATS = ["parquet", "jsonl"] as const;
export type FileFormat = (typeof FILE_FORMATS)[number];

/** The continuous export can also keep its Parquet files as a table. */
export const EXPORT_FORMATS = [...FILE_FORMATS, "iceberg"] as const;
export type ExportFormat = (typeof EXPORT_FORMATS)[number];
export const ExportFormat = enumeration<ExportFormat>("file format", { parquet: 1, jsonl: 2, iceberg: 3 });

/** A null format turns the export off. */
const FilesChange = changes({ format: optional(ExportFormat), intervalMs: varint });
export type FilesChange = ValueOf<typeof FilesChange>;

/** The next file of a stream. It holds the records from the watermark up to `to`. */
export const FilePlan = struct({
  to: varint,
  key: text,
  format: ExportFormat,
  /** Tells this file from another that has its key. 0 if it is unknown (`FILE_SIZE_UNKNOWN`). */
  sizeBytes: varint,
});
export type FilePlan = ValueOf<typeof FilePlan>;

export const FILE_COMMANDS = {
  set_files: { number: 96, since: 5, fields: { scopeId: varint, change: FilesChange } },
  /** Asks the owners to export everything now. The outcome carries `flushIndex`. */
  flush_files: { number: 97, since: 5, fields: { scopeId: varint } },
  /** Precedes the write of a file. `from` must be the watermark. */
  plan_file: { number: 98, since: 5, fields: { streamId: varint, from: varint, plan: FilePlan } },
  /** Moves the watermark to `to`: the end of the planned file, which now exists, or the watermark itself if there is no plan. */
  finish_file: { number: 99, since: 5, fields: { streamId: varint, to: varint, flushedIndex: varint } },
  /** Moves the watermark from `from` past offsets that have no records, and so need no file. */
  skip_file_gap: { number: 127, since: 9, fields: { streamId: varint, from: varint, to: varint } },
  /** Lets every node show why the export is failing. */
  fail_file: { number: 100, since: 5, fields: { streamId: varint, reason: text } },
  /** Frees the records that a deleted stream has kept for its export. Unless that is abandoned, it must be complete. */
  end_final_export: { number: 220, since: 13, fields: { streamId: varint, isAbandoned: flag } },
} satisfies CommandDefinitions;

export type FileCommand = CommandIn<typeof FILE_COMMANDS>;
