/** The content types of common file extensions. */
import { extname } from "node:path";
import { mimeOf } from "../../lib/encoding/mime.ts";
import { DEFAULT_CONTENT_TYPE } from "../../wire/header-names.ts";

/** The first extension of a type is the one that files get. */
const TYPES: ReadonlyMap<string, string> = new Map([
  [".csv", "text/csv"],
  [".gif", "image/gif"],
  [".gz", "application/gzip"],
  [".jpg", "image/jpeg"],
  [".jpeg", "image/jpeg"],
  [".json", "application/json"],
  [".mov", "video/quicktime"],
  [".mp3", "audio/mpeg"],
  [".mp4", "video/mp4"],
  [".parquet", "application/vnd.apache.parquet"],
  [".pdf", "application/pdf"],
  [".png", "image/png"],
  [".tar", "application/x-tar"],
  [".txt", "text/plain"],
  [".wav", "audio/wav"],
  [".webm", "video/webm"],
  [".webp", "image/webp"],
  [".zip", "application/zip"],
]);

export function contentTypeOfFile(path: string): string {
  return TYPES.get(extname(path).toLowerCase()) ?? DEFAULT_CONTENT_TYPE;
}

/** Includes the dot. */
export function extensionOfType(contentType: string): string {
  const mime = mimeOf(contentType);
  return [...TYPES].find(([, type]) => type === mime)?.[0] ?? ".bin";
}
