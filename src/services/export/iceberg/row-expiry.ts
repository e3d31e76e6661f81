/**
 * Removes the rows of old days from a table. A data file has the rows of one day of appends, so no file is rewritten, and no time that a
 * producer has stated plays a part.
 *
 * The files leave in a snapshot of the operation `delete`. Like the inputs of a merge, they stay in the directory until the snapshots that
 * list them have expired, so a reader that follows the appends still finds them.
 */
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { DAY_MS } from "../formats/paths.ts";
import type { Rewrite } from "./day-merge.ts";
import type { InputFile } from "./file-rewrite.ts";
import { liveFileCount, type ManifestFile } from "./manifest-list.ts";
import type { TableDirectory } from "./table-directory.ts";
import type { TableVersion } from "./table-metadata.ts";
import { MERGE_FILES_MAX, type UpkeepLimits } from "./upkeep.ts";

/** Returns the first day whose rows stay. The rows of a day go together, once its last moment is `retentionDays` old. */
export function firstKeptDay(metadata: Pick<Metadata, "databaseTimeAgoMs">, retentionDays: number, { openDayMs }: UpkeepLimits): number {
  const lastExpiredDay = Math.floor(metadata.databaseTimeAgoMs((retentionDays + 1) * openDayMs) / DAY_MS);
  return lastExpiredDay + 1;
}

/** Returns infinity if the table has no row. */
export async function findOldestDay(directory: TableDirectory, table: TableVersion): Promise<number> {
  const manifests = await readLiveManifests(directory, table);
  return manifests.reduce((day, { firstDay }) => Math.min(day, firstDay), Number.POSITIVE_INFINITY);
}

/** Returns the change that removes files from before `keptDay`. If there are too many for one commit, it takes the oldest manifests. */
export async function planExpiry(directory: TableDirectory, table: TableVersion, keptDay: number): Promise<Rewrite> {
  const inputs: InputFile[] = [];
  const manifestUrls: string[] = [];
  const manifests = await readLiveManifests(directory, table);
  for (const manifest of manifests.sort((left, right) => left.firstDay - right.firstDay)) {
    if (manifest.firstDay >= keptDay || inputs.length >= MERGE_FILES_MAX) break;
    manifestUrls.push(manifest.url);
    for (const { status, file } of await directory.readEntries(manifest)) {
      const { metrics: _metrics, ...input } = file;
      if (status !== "deleted" && file.day < keptDay) inputs.push(input);
    }
  }
  return { inputs, outputs: [], removesRows: true, isExpiry: true, manifestUrls, baseMark: table.erasureMark };
}

async function readLiveManifests(directory: TableDirectory, { snapshots }: TableVersion): Promise<ManifestFile[]> {
  return (await directory.readManifests(snapshots.at(-1))).filter((manifest) => liveFileCount(manifest) > 0);
}
