/** Finds the tables that have outlived their streams. The metadata no longer names them, so no copy has them. */
import type { ListPage } from "../../../../io/storage/object-store.ts";
import { isPicoError } from "../../../../lib/errors.ts";
import { formatCount } from "../../../../lib/format-count.ts";
import type { MetadataLog } from "../../../../metadata/metadata-log.ts";
import { IDENTITY_DIGITS } from "../../../../services/export/formats/paths.ts";
import { TABLES_ROOT } from "../../../../services/export/iceberg/table-paths.ts";
import { findTable, tableScopeIds } from "../../../../services/export/table-lookup.ts";
import type { Source } from "./source.ts";

const PAGE_KEYS = 1000;

export async function noteFormerTables({ files }: Source, metadata: MetadataLog): Promise<string[]> {
  const current = new Set([...tableScopeIds(metadata.view)].map((scopeId) => findTable(metadata, files, scopeId)?.directory.key));
  const ownPrefix = `/${metadata.clusterIdentity.slice(0, IDENTITY_DIGITS)}-`;
  const directories = await listTables(files).catch((error: unknown) => {
    // A backup needs no right to list the files.
    if (isPicoError(error)) return [];
    throw error;
  });
  // A table's id is the index of the command that created it, which may come after the copied moment.
  const hasExisted = (key: string): boolean => Number(key.split(ownPrefix)[1]) <= metadata.view.appliedIndex;
  const former = directories.filter((key) => hasExisted(key) && !current.has(key));
  if (former.length === 0) return [];
  const tables = `${formatCount(former.length, "table")} of deleted or expired streams, such as ${former[0]} in ${files.description}`;
  return [`not copied: ${tables}; if you need such a table, copy its directory yourself`];
}

async function listTables(files: Source["files"]): Promise<string[]> {
  const directories = new Set<string>();
  let after: string | null = null;
  for (;;) {
    const page: ListPage = await files.list(`${TABLES_ROOT}/`, { after, limit: PAGE_KEYS });
    const listed = page.objects.map(({ key }) => key.split("/", 3).join("/"));
    for (const directory of listed) directories.add(directory);
    if (page.next === null) return [...directories];
    // `0` follows `/`, so this skips the rest of the last directory.
    after = listed.length === 0 ? page.next : `${listed.at(-1)}0`;
  }
}
