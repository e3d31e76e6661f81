/** What a stream's entry holds in addition once it has been exported as files, and the fields that this adds to its row. */
import type { ByteReader, ByteWriter } from "../../lib/bytes.ts";
import { readOptional, readText, writeOptional, writeText } from "../commands/field-format.ts";
import { readFileFormat, readFilePlan, writeFileFormat, writeFilePlan } from "../commands/file-command-format.ts";
import type { FileFormat, FilePlan } from "../commands/file-commands.ts";

export interface FileExport {
  /** Null while the export is off. The rest is kept, so that turning it on again repeats no record. */
  readonly format: FileFormat | null;
  /** A file ends this long after its first record. All segments of a topic have the same format and interval. */
  readonly intervalMs: number;
  /** The watermark: the first offset that is not in a file yet. Never decreases. */
  readonly exportedOffset: number;
  readonly fileCount: number;
  /** A file that may or may not exist yet. */
  readonly plan: FilePlan | null;
  /** The indexes of the latest `flush_files` command, and of the latest one that is carried out. */
  readonly flushIndex: number;
  readonly flushedIndex: number;
  /** Why the last attempt failed, or null if it did not. */
  readonly error: string | null;
}

export function newFileExport(format: FileFormat | null, intervalMs: number): FileExport {
  return { format, intervalMs, exportedOffset: 0, fileCount: 0, plan: null, flushIndex: 0, flushedIndex: 0, error: null };
}

/** The first offset that the stream itself still needs. Trimmed records are needed until they are exported. */
export function firstNeededOffset({ startOffset, files }: { readonly startOffset: number; readonly files?: FileExport }): number {
  return files === undefined || files.format === null ? startOffset : Math.min(startOffset, files.exportedOffset);
}

export function writeFileExport(writer: ByteWriter, files: FileExport): void {
  writeOptional(writer, files.format, writeFileFormat);
  for (const value of [files.intervalMs, files.exportedOffset, files.fileCount]) writer.varint(value);
  writeOptional(writer, files.plan, writeFilePlan);
  writer.varint(files.flushIndex);
  writer.varint(files.flushedIndex);
  writeOptional(writer, files.error, writeText);
}

export function readFileExport(reader: ByteReader): FileExport {
  return {
    format: readOptional(reader, readFileFormat),
    intervalMs: reader.varint(),
    exportedOffset: reader.varint(),
    fileCount: reader.varint(),
    plan: readOptional(reader, readFilePlan),
    flushIndex: reader.varint(),
    flushedIndex: reader.varint(),
    error: readOptional(reader, readText),
  };
}
