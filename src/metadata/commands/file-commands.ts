/** The commands with which streams are exported as files. A scope is a plain stream or a whole topic. */

/** Each is also the extension of its files. */
export const FILE_FORMATS = ["parquet", "jsonl"] as const;
export type FileFormat = (typeof FILE_FORMATS)[number];

/** An absent member stays as it is. A null format turns the export off. */
export interface FilesChange {
  readonly format?: FileFormat | null;
  readonly intervalMs?: number;
}

/** The next file of a stream. It holds the records from the watermark up to `to`. */
export interface FilePlan {
  readonly to: number;
  readonly key: string;
  readonly format: FileFormat;
  /** Tells this file from another that has its key. 0 if it is unknown (`FILE_SIZE_UNKNOWN`). */
  readonly sizeBytes: number;
}

export type FileCommand =
  | { readonly type: "set_files"; readonly scopeId: number; readonly change: FilesChange }
  /** Asks the owners to export everything now. The outcome carries `flushIndex`. */
  | { readonly type: "flush_files"; readonly scopeId: number }
  /** Precedes the write of a file. `from` must be the watermark. */
  | { readonly type: "plan_file"; readonly streamId: number; readonly from: number; readonly plan: FilePlan }
  /** Moves the watermark to `to`: the end of the planned file, which now exists, or the watermark itself if there is no plan. */
  | { readonly type: "finish_file"; readonly streamId: number; readonly to: number; readonly flushedIndex: number }
  /** Lets every node show why the export is failing. */
  | { readonly type: "fail_file"; readonly streamId: number; readonly reason: string };
