/** Keeps `pico export` out of the directory that the server exports to, where a query would find the same records twice. */
import { realpath } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import type { FilesStatus } from "../../client/core/stream/files.ts";
import { containsPath, pathOfUrlPath } from "../../io/storage/file/paths.ts";
import { PicoError } from "../../lib/errors.ts";

const FILE_SCHEME = "file://";

/** `output` is absolute. Throws `settings`. */
export async function checkOutsideFilesRoot(output: string, status: FilesStatus | undefined): Promise<void> {
  if (status?.location.startsWith(FILE_SCHEME) !== true) return;
  const location = pathOfUrlPath(status.location.slice(FILE_SCHEME.length));
  // A table is in `<root>/_iceberg/<stream>/<id>`, and its stream may have plain files from earlier.
  const streamDirectory = status.table === undefined ? location : dirname(location);
  const root = dirname(status.table === undefined ? streamDirectory : dirname(streamDirectory));
  const realRoot = await resolveLinks(root);
  // The stream's own directory may be a link into the root.
  for (const directory of [output, join(output, basename(streamDirectory))]) {
    if (!containsPath(realRoot, await resolveLinks(directory))) continue;
    const problem = `cannot export to ${output}: the server writes its own files to ${root}, so queries would find records twice`;
    const remedy = "choose an --output outside that directory, or bring those files up to date with pico topic flush";
    throw new PicoError("settings", `${problem}; ${remedy}`, { flag: "--output" });
  }
}

/** Resolves the part of the path that exists, and keeps the rest. */
async function resolveLinks(path: string): Promise<string> {
  try {
    return await realpath(path);
  } catch {
    return dirname(path) === path ? path : join(await resolveLinks(dirname(path)), basename(path));
  }
}
