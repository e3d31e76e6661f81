/** Finds the columns that are null in every row of a table, from the statistics in its manifests. */
import type { StoredColumn } from "../../../metadata/state/table-export.ts";
import { nullCountsOf } from "./manifest.ts";
import type { TableDirectory } from "./table-directory.ts";

/** A flush waits for these reads. The first manifest usually has a value for every column. */
const MANIFESTS_READ_MAX = 100;

/** Returns none if the table has no rows, or too many manifests to tell. */
export async function findEmptyColumns(
  directory: TableDirectory,
  version: number,
  columns: readonly StoredColumn[],
): Promise<readonly StoredColumn[]> {
  const { snapshots } = await directory.readVersion(version);
  const manifests = await directory.readManifests(snapshots.at(-1));
  let empty = columns;
  let hasRows = false;
  for (const [readCount, manifest] of manifests.entries()) {
    if (empty.length === 0 || readCount === MANIFESTS_READ_MAX) return [];
    for (const { status, file } of await directory.readEntries(manifest)) {
      if (status === "deleted") continue;
      hasRows = true;
      const nullCounts = nullCountsOf(file);
      // A file that is older than a column has no count for it.
      empty = empty.filter(({ id }) => (nullCounts.get(id) ?? file.recordCount) === file.recordCount);
    }
  }
  return hasRows ? empty : [];
}
