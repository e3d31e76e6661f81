/** The settings and the status of a stream's or topic's continuous export as files. */

export type FileFormat = "parquet" | "jsonl";

export interface FilesStatus {
  /** The directory of the files, as `file://` and a path on the server, or as `s3://BUCKET/PREFIX`. It is not percent-encoded. */
  readonly location: string;
  /** Leaves out the files of topic segments that have been removed. */
  readonly fileCount: number;
  /** The records that are not in a file yet. Null if an owner does not respond. */
  readonly lagRecords: number | null;
  /** Why the export is failing, or null if it is not. */
  readonly error: string | null;
  /** Present while the content type is the default, with which the files hold the bodies as binary data. */
  readonly warning?: string;
}

/** All three members are present while files are on, and absent otherwise. */
export interface FilesSettings {
  readonly files?: FileFormat;
  /** A file ends this many milliseconds after its first record. */
  readonly filesIntervalMs?: number;
  readonly filesStatus?: FilesStatus;
}

export interface FilesChanges {
  /** Turns files on or changes their format. Null turns them off. */
  readonly files?: FileFormat | null;
  /** From 1 second to 24 hours. Null restores the default of 5 minutes. */
  readonly filesIntervalMs?: number | null;
}

export interface FilesCreateOptions {
  /** Exports the records continuously as files of this format, also if the name exists without files. @default no files */
  readonly files?: FileFormat;
}
