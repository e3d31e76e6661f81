/** Compares the tables of deleted and expired streams with those in an archive, because no metadata says which of them should exist. */
import type { SnapshotRow } from "../../../../io/sql/sql-store.ts";
import { formatCount } from "../../../../lib/format-count.ts";
import { tableDirectoryOfKey } from "../../../../services/export/iceberg/table-paths.ts";
import { type Archive, type Generation, isReadable } from "../archive/archive.ts";
import { selectFormerTables } from "../capture/former-tables.ts";
import type { CopiedSetup } from "../capture/rounds.ts";
import type { Source } from "../capture/source.ts";
import { type Item, readImage } from "../core/archive-format.ts";
import { formatMoment } from "../core/report.ts";

/** What a new generation takes over from earlier ones. */
export interface KeptTables {
  readonly items: Item[];
  readonly tableFiles: SnapshotRow[];
  /** Some of them are not in the newest generation, so deleting the others could delete their last copy. */
  needsOlderGenerations: boolean;
  readonly warnings: string[];
}

/** If the backup could not list the former tables, each is kept as the newest generation that has it recorded it. */
export async function keepUnlistedTables(clusterId: string, source: Source, archive: Archive, copied: CopiedSetup): Promise<KeptTables> {
  const kept: KeptTables = { items: [], tableFiles: [], needsOlderGenerations: false, warnings: [] };
  if (copied.listingFailure === null) return kept;
  const keptKeys = new Set<string>();
  for (const generation of archive.generations.filter(isReadable)) {
    const keys = new Set(formerTablesIn(generation, source, copied)).difference(keptKeys);
    if (keys.size === 0) continue;
    const isTaken = ({ key }: { readonly key: string }): boolean => keys.has(tableDirectoryOfKey(key));
    const { items, tableFiles } = await readImage(archive.store, clusterId, generation.index);
    for (const item of items.filter(isTaken)) kept.items.push(item);
    for (const row of tableFiles.filter(isTaken)) kept.tableFiles.push(row);
    for (const key of keys) keptKeys.add(key);
    kept.needsOlderGenerations ||= generation !== archive.generations[0];
  }
  const taken = keptKeys.size === 0 ? "" : `. This generation keeps ${formatCount(keptKeys.size, "such table")} from earlier backups`;
  kept.warnings.push(copied.listingFailure + taken);
  return kept;
}

/** Removing its directory is how a table is dropped, so that is no loss. But it may have been an accident, or a wrong `--files`. */
export function noteDroppedTables(source: Source, previous: Generation | undefined, copied: CopiedSetup): string[] {
  if (previous === undefined || copied.listingFailure !== null) return [];
  const found = new Set([...copied.image.tableFiles, ...copied.unreadableTables].map(({ key }) => tableDirectoryOfKey(key)));
  return formerTablesIn(previous, source, copied)
    .filter((key) => !found.has(key))
    .map((key) => {
      const remedy = `if you need it, restore the generation of ${formatMoment(previous.atMs)} before that expires`;
      return `the table ${key} is no longer in ${source.files.description}, so it counts as dropped; ${remedy}`;
    });
}

function formerTablesIn({ items }: Generation, source: Source, { copy }: CopiedSetup): string[] {
  const keys = items.filter(({ store }) => store === "files").map(({ key }) => key);
  return selectFormerTables(keys, source.files, copy.metadata);
}
