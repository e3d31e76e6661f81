/** What the export of files reports about its progress, for both the server and the client. */

/** Says that a typed column has lost values, become text, guessed the unit of a time, or has no value at all. */
export interface ColumnNote {
  /** The column's name, or null for the kind `bodies`, which concerns all columns. */
  readonly column: string | null;
  /**
   * `misfits` means that values did not fit the column, `bodies` that bodies are payloads or could not be read as JSON objects,
   * `timeUnit` that the column has read numbers as times, and `text` that a column of numbers has been widened to `string`.
   * `empty`, which only a flush reports, means that the column is null in every row of the table.
   */
  readonly kind: "misfits" | "bodies" | "timeUnit" | "text" | "empty";
  readonly message: string;
  /**
   * Commands for a POSIX shell, each with what it is for. The first is the usual one. There is none unless a wider type holds the misfits
   * and every value that fits today. They do not name the server.
   */
  readonly remedies: readonly Remedy[];
}

export interface Remedy {
  /** What the command is for, as in "to widen the column". */
  readonly purpose: string;
  /** For a POSIX shell. */
  readonly command: string;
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
  /** Present if a typed column has misfits, has become text, has guessed the unit of a time, or is empty. */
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
