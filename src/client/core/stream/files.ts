/** The settings and the status of a stream's or topic's continuous export as files. */
import type { ColumnType, TypedColumn } from "../../../domain/typed-column.ts";
import type { ColumnNote, FilesStatus } from "../../../wire/files-status.ts";

export type { ColumnNote, ColumnType, FilesStatus, TypedColumn };

/** `iceberg` keeps Parquet files as an Iceberg table. */
export type FileFormat = "parquet" | "jsonl" | "iceberg";

/** The settings of a stream or topic that control its export as files. */
export interface FilesSettings {
  /** The typed columns of Parquet files and tables. Absent if there are none. */
  readonly columns?: readonly TypedColumn[];
  /** This and the following members are present while files are on, and absent otherwise. */
  readonly files?: FileFormat;
  /** A file ends this many milliseconds after its first record. */
  readonly filesIntervalMs?: number;
  /** Where the files are and how far the export has come. Absent while files are off. */
  readonly filesStatus?: FilesStatus;
}

/** The changes to the export as files that `updateSettings` accepts. An absent member keeps its value. */
export interface FilesChanges {
  /** Replaces the typed columns, so one that is left out is dropped. `path` defaults to the name. A type changes only with `backfill`. */
  readonly columns?: readonly (Omit<TypedColumn, "path"> & { readonly path?: string })[] | null;
  /**
   * True fills all typed columns of the table's rows again, in the background. By default only a new column is filled, and false leaves it
   * null in those rows. The table gets new columns and types when the backfill ends. `flushFiles` waits for that only if the table is small.
   */
  readonly backfill?: boolean;
  /** Turns files on or changes their format. Null turns them off. */
  readonly files?: FileFormat | null;
  /** From 1 second to 24 hours. Null restores the default of 5 minutes. */
  readonly filesIntervalMs?: number | null;
}

/** The option of `create` that turns on the export as files. */
export interface FilesCreateOptions {
  /** Exports the records continuously as files of this format, also if the name exists without files. @default no files */
  readonly files?: FileFormat;
}
