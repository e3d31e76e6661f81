/**
 * Writes the metadata files and version hints of an image's tables, after their other files have been copied.
 *
 * The metadata names files by absolute URLs. A node repairs those of the tables that it knows (`services/export/iceberg/table-move.ts`).
 * No node knows the table of a deleted or expired stream, so its URLs are repaired here.
 */
import type { SnapshotRow } from "../../../io/sql/sql-store.ts";
import { isPicoError, messageOf } from "../../../lib/errors.ts";
import type { MetadataLog } from "../../../metadata/metadata-log.ts";
import { writeNextVersion } from "../../../services/export/iceberg/next-version.ts";
import { TableDirectory, type TableStore } from "../../../services/export/iceberg/table-directory.ts";
import { decodeColumns, decodeTableMetadata } from "../../../services/export/iceberg/table-metadata.ts";
import { needsMove } from "../../../services/export/iceberg/table-move.ts";
import { tableDirectoryOfKey, versionOfKey } from "../../../services/export/iceberg/table-paths.ts";
import { UPKEEP_LIMITS } from "../../../services/export/iceberg/upkeep.ts";
import { selectFormerTables } from "../backup/capture/former-tables.ts";
import type { CopyDeps } from "../backup/core/setup.ts";

/** `rows` are the image's `tableFiles`. Returns warnings. */
export async function writeTableVersions(
  deps: CopyDeps,
  files: TableStore,
  metadata: MetadataLog,
  rows: readonly SnapshotRow[],
): Promise<string[]> {
  const keys = rows.map(({ key }) => key);
  const formerKeys = new Set(selectFormerTables(keys, files, metadata));
  const warnings: string[] = [];
  for (const row of rows) {
    const tableKey = tableDirectoryOfKey(row.key);
    const version = versionOfKey(row.key);
    if (formerKeys.has(tableKey)) {
      if (version !== null) warnings.push(...(await writeFormerTable(deps, new TableDirectory(files, tableKey), version, row)));
    } else if (version !== null) {
      await files.replace(row.key, row.value);
    } else {
      // A later hint stays, because the committer finds the versions to discard by it.
      await files.create(row.key, row.value);
    }
  }
  return warnings;
}

/**
 * Replaces no version, because another copy of the cluster may still have the stream, and write to this directory. The hint comes last,
 * so that an interrupted restore is continued. Returns warnings.
 */
async function writeFormerTable(deps: CopyDeps, directory: TableDirectory, version: number, row: SnapshotRow): Promise<string[]> {
  const hint = await directory.readHint();
  if (hint > version) return [];
  if (hint > 0 && hint < version) {
    const problem = `${directory.location} is left at its version ${hint}, although the backup has version ${version}`;
    return [`${problem}; to get that one, restore with another --files`];
  }
  await directory.store.create(row.key, row.value);
  try {
    if (!(await moveTable(deps, directory, version))) await directory.writeHint(version);
    return [];
  } catch (error) {
    if (!isPicoError(error, "conflict") && !isPicoError(error, "corrupt")) throw error;
    await directory.writeHint(version);
    return [`the table ${directory.location} still names its files at their previous location, because ${messageOf(error)}`];
  }
}

/** Adds a version with the URLs of this directory, and its hint. Returns false if the table needs none. */
async function moveTable({ clock, random }: CopyDeps, directory: TableDirectory, version: number): Promise<boolean> {
  const bytes = await directory.readMetadataFile(version);
  const base = decodeTableMetadata(bytes, directory.metadataUrl(version));
  if (!(await needsMove(directory, base))) return false;
  await writeNextVersion(directory, random, {
    version: version + 1,
    base,
    nowMs: clock.nowMs(),
    snapshotsMax: UPKEEP_LIMITS.snapshotsMax,
    columns: decodeColumns(bytes),
    content: { moved: base },
  });
  return true;
}
