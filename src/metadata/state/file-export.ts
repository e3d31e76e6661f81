/** What a stream's entry holds in addition once it has been exported as files, and the fields that this adds to its row. */
import { optional, struct, text, type ValueOf, varint } from "../commands/field-format.ts";
import { FileFormat, FilePlan } from "../commands/file-commands.ts";

export const FileExport = struct({
  /** Null while the export is off. The rest is kept, so that turning it on again repeats no record. */
  format: optional(FileFormat),
  /** A file ends this long after its first record. All segments of a topic have the same format and interval. */
  intervalMs: varint,
  /** The watermark: the first offset that is not in a file yet. Never decreases. */
  exportedOffset: varint,
  fileCount: varint,
  /** A file that may or may not exist yet. */
  plan: optional(FilePlan),
  /** The indexes of the latest `flush_files` command, and of the latest one that is carried out. */
  flushIndex: varint,
  flushedIndex: varint,
  /** Why the last attempt failed, or null if it did not. */
  error: optional(text),
});
export type FileExport = ValueOf<typeof FileExport>;

export function newFileExport(format: FileFormat | null, intervalMs: number): FileExport {
  return { format, intervalMs, exportedOffset: 0, fileCount: 0, plan: null, flushIndex: 0, flushedIndex: 0, error: null };
}

/** The first offset that the stream itself still needs. Trimmed records are needed until they are exported. */
export function firstNeededOffset({ startOffset, files }: { readonly startOffset: number; readonly files?: FileExport }): number {
  return files === undefined || files.format === null ? startOffset : Math.min(startOffset, files.exportedOffset);
}
