/**
 * Takes a table's directory back to the version in the command log, if a restore has left it ahead. The records of the later versions are
 * above the restored watermarks, so they are exported again.
 *
 * A committer that crashed also leaves a later version. But it leaves only one, which adds exactly the first waiting files.
 */

import { utf8Encoder } from "../../../lib/bytes.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { TablePointer } from "../../../metadata/state/table-export.ts";
import { publishedColumns } from "./published-columns.ts";
import type { TableDirectory } from "./table-directory.ts";
import { encodeTableMetadata } from "./table-metadata.ts";
import { keyOfUrl, metadataKey } from "./table-paths.ts";
import type { TableColumns } from "./table-schema.ts";

/** Returns the last version that must be discarded, or null if there is none. The result holds only if `pointer` is still current then. */
export async function findLaterVersions(directory: TableDirectory, pointer: TablePointer): Promise<number | null> {
  // A copy can have the hint of a version without that version.
  let last = Math.max(pointer.version, await directory.readHint());
  while (await directory.hasVersion(last + 1)) last += 1;
  if (last === pointer.version) return null;
  if (last > pointer.version + 1) return last;
  try {
    return (await isNextVersion(directory, pointer)) ? null : last;
  } catch (error) {
    if (isPicoError(error, "conflict")) return last;
    throw error;
  }
}

/** Throws `conflict` if a file of that version is missing. */
async function isNextVersion(directory: TableDirectory, { version, waiting }: TablePointer): Promise<boolean> {
  const { lastKey, snapshots } = await directory.readVersion(version + 1);
  const taken = waiting.slice(0, waiting.findIndex(({ key }) => key === lastKey) + 1).map(({ key }) => key);
  if (lastKey !== null && taken.length === 0) return false;
  const added = new Set<string>();
  for (const manifest of await directory.readManifests(snapshots.at(-1))) {
    for (const { status, sequenceNumber, file } of await directory.readEntries(manifest)) {
      if (status === "added" && sequenceNumber > version) added.add(keyOfUrl(directory.key, file.url));
    }
  }
  // A merge takes no waiting file, and adds only its own output.
  const expected = new Set<string>();
  for (const key of lastKey === null ? added : taken) if ((await directory.describeDataFile(key)).recordCount > 0) expected.add(key);
  return expected.symmetricDifference(added).size === 0;
}

/** Writes a version's metadata file again if it has been deleted, which is possible while the `last` version still has its snapshot. */
export async function recreateVersion(directory: TableDirectory, version: number, last: number, columns: TableColumns): Promise<void> {
  if (await directory.hasVersion(version)) return;
  const later = await directory.readVersion(last);
  const snapshots = later.snapshots.filter((snapshot) => snapshot["sequence-number"] <= version);
  const current = snapshots.at(-1);
  if (current === undefined) return;
  // If an erasure has expired the version's own snapshot, this is an earlier one, which lacks rows.
  const nextParentId = later.snapshots[snapshots.length]?.["parent-snapshot-id"] ?? current["snapshot-id"];
  if (current["sequence-number"] < version && nextParentId !== current["snapshot-id"]) return;
  const table = { ...later, snapshots, lastKey: null, filled: undefined };
  const json = encodeTableMetadata(table, directory.location, publishedColumns(columns, table));
  await directory.store.create(metadataKey(directory.key, version), utf8Encoder.encode(json));
}

/**
 * Renames the metadata files instead of deleting them, because they may list the only copy of records that the backup lacks. The hint and
 * the lowest version go last, so that another attempt finds what is left.
 */
export async function discardVersions(directory: TableDirectory, kept: number, last: number): Promise<void> {
  for (let version = last; version > kept; version--) {
    const key = metadataKey(directory.key, version);
    const bytes = await directory.store.read(key);
    if (bytes === null) continue;
    await directory.store.replace(`${key}.discarded`, bytes);
    await directory.delete([directory.metadataUrl(version)]);
  }
  if (kept > 0) await directory.writeHint(kept);
}
