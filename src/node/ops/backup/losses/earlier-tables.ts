/** Compares the tables of deleted and expired streams with those in an archive, because no metadata says which of them should exist. */
import type { SnapshotRow } from "../../../../io/sql/sql-store.ts";
import { formatCount } from "../../../../lib/format-count.ts";
import { tableDirectoryOfKey } from "../../../../services/export/iceberg/table-paths.ts";
import type { Obstacle } from "../../../consistency/obstacles.ts";
import { type Archive, type Generation, isReadable } from "../archive/archive.ts";
import { selectFormerTables } from "../capture/former-tables.ts";
import type { CopiedSetup } from "../capture/rounds.ts";
import type { Source } from "../capture/source.ts";
import { type Item, readImage } from "../core/archive-format.ts";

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

/**
 * Returns an obstacle for each former table that has vanished, by the table's key. Nobody has dropped it, so the cause may be a wrong
 * `--files` or a lost disk. Every backup reports the table until it is back, or the operator has accepted the loss.
 */
export function findVanishedTables(source: Source, previous: Generation | undefined, copied: CopiedSetup): Map<string, Obstacle> {
  const vanished = new Map<string, Obstacle>();
  if (previous === undefined || copied.listingFailure !== null) return vanished;
  const found = new Set([...copied.image.tableFiles, ...copied.unreadableTables].map(({ key }) => tableDirectoryOfKey(key)));
  const unaccepted = (previous.losses ?? []).filter(({ state }) => state === "lost").map(({ key }) => key);
  const expected = [...formerTablesIn(previous, source, copied), ...selectFormerTables(unaccepted, source.files, copied.copy.metadata)];
  for (const key of expected) {
    if (found.has(key)) continue;
    vanished.set(key, {
      kind: "lost_table",
      message: `the table ${key} of a deleted or expired stream is no longer in ${source.files.description}`,
      remedy: "unless you have removed it, check --files, or restore an earlier generation",
      consequence: "the table counts as dropped, and its copies expire",
    });
  }
  return vanished;
}

function formerTablesIn({ items }: Generation, source: Source, { copy }: CopiedSetup): string[] {
  const keys = items.filter(({ store }) => store === "files").map(({ key }) => key);
  return selectFormerTables(keys, source.files, copy.metadata);
}
