/**
 * Keeps the standard names of all plain Parquet files in a directory the same. Streams that have had the same name share a directory, and
 * engines match columns by name, so `timestamp` would otherwise be the time of the append in some rows, and a field in others.
 */
import { listAll } from "../../io/storage/object-store.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import type { Logger } from "../../lib/telemetry/log.ts";
import { standardNamesOf } from "../../metadata/apply/column-names.ts";
import { tableExportOf } from "../../metadata/apply/table-scope.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { NO_COLUMNS } from "../../metadata/state/table-export.ts";
import { settleColumnNames } from "./column-naming.ts";
import type { FileStore } from "./file-service.ts";
import { formatColumns } from "./formats/column-list.ts";
import { prefixedInFile, streamDirectory } from "./formats/paths.ts";

interface DirectoryDeps {
  readonly metadata: Pick<Metadata, "view" | "propose">;
  readonly store: FileStore;
  readonly log: Logger;
}

/**
 * Gives an export without files the standard names of the files in its directory, if that has any. Returns false if the export has changed
 * meanwhile. Throws `conflict` if it cannot have those names.
 */
export async function adoptDirectoryNames(
  { metadata, store, log }: DirectoryDeps,
  { scopeId, name }: { readonly scopeId: number; readonly name: string },
): Promise<boolean> {
  const directory = streamDirectory(name);
  const prefixed = await findPrefixed(store, directory);
  if (prefixed === null) return true;
  const problem = `${store.description}/${directory} has Parquet files with other names for the standard columns`;
  const own = standardNamesOf(metadata.view, scopeId);
  if (own.isFrozen) {
    if (new Set(own.prefixed).symmetricDifference(new Set(prefixed)).size === 0) return true;
    throw new PicoError("conflict", `${problem}; move them away`);
  }
  const { schemaId, list } = tableExportOf(metadata.view, scopeId)?.columns ?? NO_COLUMNS;
  let settled: ReturnType<typeof settleColumnNames>;
  try {
    settled = settleColumnNames(list, list, { prefixed, isFrozen: true });
  } catch (error) {
    throw isPicoError(error, "bad_request")
      ? new PicoError("conflict", `${problem}, so unless you move them away, ${error.message}`)
      : error;
  }
  const columnNames = settled.map((column) => column.name);
  const { applied } = await metadata.propose({ type: "adopt_column_names", scopeId, schemaId, prefixed, columnNames }).outcome;
  const renamed = settled.filter((column, at) => column.name !== list[at]?.name);
  if (applied && renamed.length > 0) {
    log.warn("renamed typed columns, because earlier files in the directory use their names", {
      stream: name,
      columns: formatColumns(renamed),
    });
  }
  return applied;
}

/** Returns null if the directory has no Parquet file. */
async function findPrefixed(store: FileStore, directory: string): Promise<string[] | null> {
  for await (const { key } of listAll(store, `${directory}/`)) {
    const prefixed = prefixedInFile(key);
    if (prefixed !== null) return prefixed;
  }
  return null;
}
