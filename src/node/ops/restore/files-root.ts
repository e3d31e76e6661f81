/** Decides whether the files root that a restore is given may still be that of the original (`services/export/root-guard.ts`). */

import { sourceName } from "../../../metadata/live-entry.ts";
import type { MetadataLog } from "../../../metadata/metadata-log.ts";
import { isTableProgress } from "../../../metadata/state/file-export.ts";
import { IDENTITY_DIGITS, streamDirectory } from "../../../services/export/formats/paths.ts";
import { versionHintKey } from "../../../services/export/iceberg/table-paths.ts";
import { findTable, type Table, tableScopeIds } from "../../../services/export/table-lookup.ts";
import type { LazyFileStore } from "../../backends/file-store.ts";
import type { Obstacle } from "../../consistency/obstacles.ts";

/** Only this many files of each stream are looked at. */
const LISTED_FILES_MAX = 1000;

/** Goes by the metadata, because the restored nodes would also write to a table that the backup lacks. */
export async function findTablesInUse(files: LazyFileStore, metadata: MetadataLog): Promise<Obstacle[]> {
  for (const table of tablesOf(files, metadata)) {
    const key = versionHintKey(table.directory.key);
    if ((await files.size(key)) === null) continue;
    return [
      {
        kind: "tables_in_use",
        message: `${files.description} already holds ${key}`,
        remedy: "choose another --files, unless no cluster writes there any more",
        consequence: "this copy takes the tables there back to the backup, which breaks them for an original that still runs",
        flag: "--files",
      },
    ];
  }
  return [];
}

/** For a root that had none of the cluster's tables. `originalRoot` is the name that the original had for its own. */
export async function mayBeOriginalRoot(files: LazyFileStore, metadata: MetadataLog, originalRoot: string): Promise<boolean> {
  // A root that lacks the committed tables is a new one, or the original has dropped them. Only plain files could then collide.
  const hasLostTables = tablesOf(files, metadata).some(({ pointer }) => pointer.version > 0);
  if (hasLostTables && plainSourceNames(metadata).size === 0) return false;
  return files.description === originalRoot || hasPlainFiles(files, metadata);
}

function tablesOf(files: LazyFileStore, metadata: MetadataLog): Table[] {
  return [...tableScopeIds(metadata.view)].flatMap((scopeId) => findTable(metadata, files, scopeId) ?? []);
}

/** Returns the streams and topics that are exported, but not as a table. */
function plainSourceNames({ view }: MetadataLog): Set<string> {
  const entries = [...view.streamIdsWithFiles()].flatMap((streamId) => view.streamById(streamId) ?? []);
  return new Set(entries.filter((entry) => !isTableProgress(entry)).map((entry) => sourceName(view, entry)));
}

async function hasPlainFiles(files: LazyFileStore, metadata: MetadataLog): Promise<boolean> {
  const { clusterIdentity } = metadata;
  for (const name of plainSourceNames(metadata)) {
    const { objects } = await files.list(`${streamDirectory(name)}/`, { after: null, limit: LISTED_FILES_MAX });
    if (objects.some(({ key }) => key.includes(`/${clusterIdentity.slice(0, IDENTITY_DIGITS)}-`))) return true;
  }
  return false;
}
