/** The settings and the status of a stream's or topic's continuous export as files. */
import type { ColumnType, TypedColumn } from "../../../domain/typed-column.ts";

export type { ColumnType, TypedColumn };

/** `iceberg` keeps Parquet files as an Iceberg table. */
export type FileFormat = "parquet" | "jsonl" | "iceberg";

/** Says that a typed column has lost values or guessed the unit of a time. */
export interface ColumnNote {
  /** The column's name, or null for the kind `bodies`, which concerns all columns. */
  readonly column: string | null;
  /**
   * `misfits` means that values did not fit the column, `bodies` that bodies could not be read as JSON objects, and `timeUnit` that the
   * column has read numbers as times.
   */
  readonly kind: "misfits" | "bodies" | "timeUnit";
  readonly message: string;
  /**
   * Commands for a POSIX shell, each with what it is for. The first is the usual one. There is none unless a wider type holds the misfits
   * and every value that fits today. They do not name the server.
   */
  readonly remedies: readonly { readonly purpose: string; readonly command: string }[];
}

/** The progress of the continuous export of a stream or topic as files. */
export interface FilesStatus {
  /** The directory of the files, as `file://` and a path on the server, or as a bucket's URI. It is not percent-encoded. */
  readonly location: string;
  /** Leaves out the files of topic segments that have been removed. */
  readonly fileCount: number;
  /** The records that are not in a file yet, or not in a snapshot of the table. Null if an owner does not respond. */
  readonly lagRecords: number | null;
  /** Why the export is failing, or null if it is not. */
  readonly error: string | null;
  /** Present if there are typed columns: how many values did not fit each of them. */
  readonly misfits?: Readonly<Record<string, number>>;
  /** Present if a typed column has misfits, or has guessed the unit of a time. */
  readonly columnNotes?: readonly ColumnNote[];
  /** Present if typed columns have taken standard names: the standard columns that are called `pico_NAME` instead. */
  readonly prefixedColumns?: readonly string[];
  /** Present while a backfill runs: the rows that it has rewritten, and those that are left, or null until they are counted. */
  readonly backfill?: {
    readonly doneRecords: number;
    readonly remainingRecords: number | null;
  };
  /** Present for a table: the levels of its namespace in the catalog, and then its name. */
  readonly table?: readonly string[];
  /** Present while the content type is the default, with which the files hold the bodies as binary data. */
  readonly warning?: string;
}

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
  /** Fills the typed columns of all rows that the table already has, in the background. */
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
