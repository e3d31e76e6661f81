/** What a stream's entry holds in addition once it has been exported as files, and the fields that this adds to its row. */
import { flag, optional, struct, text, type ValueOf, varint } from "../commands/field-format.ts";
import { ExportFormat, FilePlan } from "../commands/file-commands.ts";

export const FileExport = struct({
  /** Null while the export is off. The rest is kept, so that turning it on again repeats no record. */
  format: optional(ExportFormat),
  /** A file ends this long after its first record. All segments of a topic have the same format and interval. */
  intervalMs: varint,
  /** The watermark: the first offset that is not in a file yet. It decreases only if `OtherFiles` takes its place. */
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

/**
 * A table and plain files each have a watermark of their own, so that each holds every record once however often the format changes.
 * This is the progress of the kind that was not selected last.
 */
export const OtherFiles = struct({ isTable: flag, exportedOffset: varint, fileCount: varint, plan: optional(FilePlan) });
export type OtherFiles = ValueOf<typeof OtherFiles>;

export const NO_PROGRESS = { exportedOffset: 0, fileCount: 0, plan: null } as const;

/** Whether the stream's `files` has the progress of its table. */
export function isTableProgress({ otherFiles }: { readonly otherFiles?: OtherFiles }): boolean {
  return otherFiles?.isTable === false;
}

/** Returns the id of the plain stream, or of the segment's topic. */
export function scopeIdOf({ streamId, segment }: { readonly streamId: number; readonly segment?: { readonly topicId: number } }): number {
  return segment?.topicId ?? streamId;
}

export function newFileExport(format: ExportFormat | null, intervalMs: number): FileExport {
  return { format, intervalMs, ...NO_PROGRESS, flushIndex: 0, flushedIndex: 0, error: null };
}

/** The offset from which no record is or may be in a file, of either kind. Every offset below it was durable once. */
export function exportedEndOf({ files, otherFiles }: { readonly files?: FileExport; readonly otherFiles?: OtherFiles }): number {
  return Math.max(plannedEndOf(files), plannedEndOf(otherFiles));
}

function plannedEndOf(progress: FileExport | OtherFiles | undefined): number {
  return progress?.plan?.to ?? progress?.exportedOffset ?? 0;
}

/** The first offset that the stream itself still needs. Trimmed records are needed until they are exported. */
export function firstNeededOffset({ startOffset, files }: { readonly startOffset: number; readonly files?: FileExport }): number {
  return files === undefined || files.format === null ? startOffset : Math.min(startOffset, files.exportedOffset);
}

/** Whether the stream has exported files outside a table, or is about to. */
export function hasPlainFiles(entry: { readonly files?: FileExport; readonly otherFiles?: OtherFiles }): boolean {
  const progress = isTableProgress(entry) ? entry.otherFiles : entry.files;
  const format = entry.files?.format ?? "iceberg";
  return format !== "iceberg" || (progress !== undefined && (progress.fileCount > 0 || progress.plan !== null));
}
