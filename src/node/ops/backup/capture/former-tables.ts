/**
 * Finds the *former tables*: those that have outlived their streams. The metadata no longer names them, so only a listing of the files
 * root shows them. No node changes them any more, and they may hold the last copy of their records.
 */
import { type ListPage, listAll, type ObjectStore } from "../../../../io/storage/object-store.ts";
import { isPicoError, messageOf } from "../../../../lib/errors.ts";
import type { MetadataLog } from "../../../../metadata/metadata-log.ts";
import { isInDroppedTable } from "../../../../metadata/state/dropped-tables.ts";
import { IDENTITY_DIGITS } from "../../../../services/export/formats/paths.ts";
import { TableDirectory, type TableStore } from "../../../../services/export/iceberg/table-directory.ts";
import type { TableVersion } from "../../../../services/export/iceberg/table-metadata.ts";
import { TABLES_ROOT, tableDirectoryOfKey, versionOfKey } from "../../../../services/export/iceberg/table-paths.ts";
import { findTable, tableScopeIds } from "../../../../services/export/table-lookup.ts";

const PAGE_KEYS = 1000;

export type ListedTableStore = TableStore & Pick<ObjectStore, "list">;

export interface FormerTable {
  readonly directory: TableDirectory;
  /** The highest among its metadata files, or 0 if it has none. */
  readonly listedVersion: number;
}

export interface FormerTables {
  readonly tables: readonly FormerTable[];
  /** Says why the tables are unknown, or is null if the listing has succeeded. */
  readonly listingFailure: string | null;
}

export async function findFormerTables(files: ListedTableStore, metadata: MetadataLog): Promise<FormerTables> {
  try {
    const tables: FormerTable[] = [];
    for (const key of selectFormerTables(await listTables(files), files, metadata)) {
      let listedVersion = 0;
      for await (const file of listAll(files, `${key}/metadata/v`)) listedVersion = Math.max(listedVersion, versionOfKey(file.key) ?? 0);
      tables.push({ directory: new TableDirectory(files, key), listedVersion });
    }
    return { tables, listingFailure: null };
  } catch (error) {
    // Everything else can be backed up without the right to list the files.
    if (!isPicoError(error)) throw error;
    const problem = `cannot list ${files.description}/${TABLES_ROOT} (${messageOf(error)})`;
    return { tables: [], listingFailure: `${problem}, so no table of a deleted or expired stream was copied; allow that listing` };
  }
}

/** `keys` are those of tables or of their files. Returns the keys of the cluster's former tables among them, without dropped ones. */
export function selectFormerTables(keys: readonly string[], files: TableStore, metadata: MetadataLog): string[] {
  const current = new Set([...tableScopeIds(metadata.view)].map((scopeId) => findTable(metadata, files, scopeId)?.directory.key));
  const ownPrefix = `${metadata.clusterIdentity.slice(0, IDENTITY_DIGITS)}-`;
  // A table's id is the index of the command that created it, which may come after the copied moment.
  const hasExisted = (key: string): boolean => {
    const [, , name = ""] = key.split("/");
    return name.startsWith(ownPrefix) && Number(name.slice(ownPrefix.length)) <= metadata.view.appliedIndex;
  };
  const isFormer = (key: string): boolean => hasExisted(key) && !current.has(key) && !isInDroppedTable(metadata.view, key);
  return [...new Set(keys.map(tableDirectoryOfKey))].filter(isFormer);
}

/** Whether the directory was copied or renamed from another table's. A move of the files root changes no key, and so does not count. */
export function isCopyOfTable({ key }: TableDirectory, { root, snapshots }: TableVersion): boolean {
  const url = root ?? snapshots.at(-1)?.["manifest-list"];
  return url !== undefined && !`${url}/`.includes(`/${key}/`);
}

async function listTables(files: ListedTableStore): Promise<string[]> {
  const directories = new Set<string>();
  let after: string | null = null;
  for (;;) {
    const page: ListPage = await files.list(`${TABLES_ROOT}/`, { after, limit: PAGE_KEYS });
    const listed = page.objects.map(({ key }) => tableDirectoryOfKey(key));
    for (const directory of listed) directories.add(directory);
    if (page.next === null) return [...directories];
    // `0` follows `/`, so this skips the rest of the last directory.
    after = listed.length === 0 ? page.next : `${listed.at(-1)}0`;
  }
}
