/**
 * Iceberg's metadata names files by absolute URLs. After a restore or a move of the files root, an engine would follow them to the
 * original's files. The server never does, because it goes by key (`keyOfUrl`). The committer repairs them (`next-version.ts`).
 */
import { isPicoError } from "../../../lib/errors.ts";
import type { ManifestEntry } from "./manifest.ts";
import type { ManifestFile } from "./manifest-list.ts";
import type { TableDirectory } from "./table-directory.ts";
import type { TableVersion } from "./table-metadata.ts";

/**
 * Returns true if a snapshot may name a file outside the directory. The metadata's `location` cannot tell, because 0.4.0 writes a new
 * location above old URLs.
 */
export async function needsMove(directory: TableDirectory, { root, snapshots }: TableVersion): Promise<boolean> {
  if (root === directory.location) return false;
  if (snapshots.some((snapshot) => directory.isForeign(snapshot["manifest-list"]))) return true;
  // Every snapshot was written here, so it can only have inherited a foreign URL, and then the oldest has that URL too.
  try {
    for (const manifest of await directory.readManifests(snapshots[0])) {
      if (hasForeignUrl(directory, manifest, await directory.readEntries(manifest))) return true;
    }
    return false;
  } catch (error) {
    // A backup lacks a snapshot that expired while it was copied.
    if (isPicoError(error, "conflict")) return true;
    throw error;
  }
}

export function hasForeignUrl(directory: TableDirectory, manifest: ManifestFile, entries: readonly ManifestEntry[]): boolean {
  return directory.isForeign(manifest.url) || entries.some(({ file }) => directory.isForeign(file.url));
}

/** The old URL gets no `deleted` entry. Both URLs have the same key, so the expiry of that entry would delete a live file. */
export function movedEntry(directory: TableDirectory, entry: ManifestEntry): ManifestEntry {
  return { ...entry, status: "existing", file: { ...entry.file, url: directory.localUrl(entry.file.url) } };
}
