/**
 * The notice `dropped table <directory>` says that a user has dropped the table in this directory of the files root. It outlasts a crash,
 * so the files are deleted in the end, and it tells a backup that the table was not lost. It gets the option `hasNoFiles` once no late
 * write can add a file any more.
 */
import type { StreamOptions } from "../commands/stream-options.ts";
import type { StreamEntry } from "./entries.ts";
import type { View } from "./view.ts";

const NOTICE_PREFIX = "dropped table ";
/** A table's directory is `_iceberg/<stream>/<table>`. */
const DIRECTORY_DEPTH = 3;

export const NO_FILES_OPTION: StreamOptions = { hasNoFiles: true };

export function dropNoticeName(directory: string): string {
  return NOTICE_PREFIX + directory;
}

export function isDropNotice(streamName: string): boolean {
  return streamName.startsWith(NOTICE_PREFIX);
}

export function dropNotices(view: Pick<View, "listStreams">): readonly StreamEntry[] {
  return view.listStreams(NOTICE_PREFIX, null, Number.POSITIVE_INFINITY);
}

export function directoryOfNotice({ name }: StreamEntry): string {
  return name.slice(NOTICE_PREFIX.length);
}

export function mayHaveFiles({ settings }: StreamEntry): boolean {
  return settings.options?.hasNoFiles !== true;
}

/** `key` is that of a table's directory, or of a file in it. */
export function isInDroppedTable(view: Pick<View, "streamByName">, key: string): boolean {
  return view.streamByName(dropNoticeName(key.split("/", DIRECTORY_DEPTH).join("/"))) !== null;
}
