/** Checks the members of a stream's settings that concern files, in requests and in responses. */
import type { FileFormat, FilesSettings } from "../core/files.ts";
import { malformed, StreamError } from "../core/stream-error.ts";
import { isObject, readInteger } from "../core/values.ts";

function isFileFormat(value: unknown): value is FileFormat {
  return value === "parquet" || value === "jsonl";
}

/** Returns undefined for no format. Throws `bad_request` for an unknown one. */
export function checkFileFormat(value: unknown): FileFormat | undefined {
  if (value === undefined || value === null) return undefined;
  if (isFileFormat(value)) return value;
  throw new StreamError("bad_request", `invalid files ${JSON.stringify(String(value))}: expected "parquet" or "jsonl"`);
}

export function readFilesSettings(document: Readonly<Record<string, unknown>>): FilesSettings {
  const { files = null, filesStatus: status } = document;
  if (files === null) return {};
  if (!isFileFormat(files) || !isObject(status) || typeof status.location !== "string") {
    throw malformed("the stream's settings have files of an unknown format or without a location");
  }
  return {
    files,
    filesIntervalMs: readInteger(document, "filesIntervalMs"),
    filesStatus: {
      location: status.location,
      fileCount: readInteger(status, "fileCount"),
      lagRecords: typeof status.lagRecords === "number" ? status.lagRecords : null,
      error: typeof status.error === "string" ? status.error : null,
      ...(typeof status.warning === "string" ? { warning: status.warning } : {}),
    },
  };
}
