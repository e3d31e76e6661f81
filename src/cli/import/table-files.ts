/**
 * Keeps an import from appending what a Delta or Iceberg table has in its directory besides its rows: deleted rows, earlier copies of
 * rewritten ones, unfinished writes and metadata. A file that the user has named may be wanted as it is, so it only gets a note.
 */
import fs from "node:fs/promises";
import { dirname, join, relative, sep } from "node:path";
import { listDirectory } from "../../io/storage/file/path-info.ts";
import { isPicoError } from "../../lib/errors.ts";
import { DELTA_LOG, readDeltaLog } from "./delta-log.ts";
import { hasOnlyCurrentRows, ICEBERG_DATA, ICEBERG_METADATA, metadataNamesOf, newestMetadata } from "./iceberg-metadata.ts";
import { InvalidFile } from "./input/invalid-file.ts";
import type { RecordScannerDeps } from "./record-scanner.ts";
import { HIDDEN_NAME, type Source } from "./sources.ts";

export interface TableCheckDeps extends RecordScannerDeps {
  readonly note: (text: string) => void;
}

interface DeltaTable {
  readonly kind: "delta";
  readonly root: string;
}

interface IcebergTable {
  readonly kind: "iceberg";
  readonly root: string;
  readonly metadataNames: readonly string[];
}

type Table = DeltaTable | IcebergTable;

/** Returns the sources to import, in their order. Throws `InvalidFile`. */
export async function checkTableFiles(sources: readonly Source[], deps: TableCheckDeps): Promise<Source[]> {
  const tables = new Map<string, Table | null>();
  const located: Source[] = [];
  for (const source of sources) {
    // A symbolic link may lead into a table, or out of one.
    const path = (await findTable(dirname(source.path), tables)) === null ? await fs.realpath(source.path) : source.path;
    await findTable(dirname(path), tables);
    located.push({ ...source, path });
  }
  const skipped = new Set<string>();
  const replacements = new Set<string>();
  for (const [table, files] of Map.groupBy(located, ({ path }) => tables.get(dirname(path)))) {
    if (table?.kind === "iceberg") await checkIceberg(table, files, deps);
    if (table?.kind === "delta") for (const file of await checkDelta(table, files, replacements, deps)) skipped.add(file.name);
  }
  return sources
    .filter(({ name }) => !skipped.has(name))
    .map((source) => (replacements.has(source.name) ? { ...source, isReplacement: true } : source));
}

/** Returns the table that the directory lies in, and enters it in `known`. */
async function findTable(directory: string, known: Map<string, Table | null>): Promise<Table | null> {
  let table = known.get(directory);
  if (table !== undefined) return table;
  table = await tableAt(directory);
  if (table === null && dirname(directory) !== directory) table = await findTable(dirname(directory), known);
  known.set(directory, table);
  return table;
}

async function tableAt(root: string): Promise<Table | null> {
  try {
    if ((await listDirectory(join(root, DELTA_LOG))).length > 0) return { kind: "delta", root };
    const metadataNames = metadataNamesOf(await listDirectory(join(root, ICEBERG_METADATA)));
    return metadataNames.length === 0 ? null : { kind: "iceberg", root, metadataNames };
  } catch (error) {
    // The user need not have access to everything in the directories above the files.
    if (isPicoError(error)) return null;
    throw error;
  }
}

/** Returns the files to skip, and adds the names of those that replace others to `replacements`. */
async function checkDelta(table: DeltaTable, files: readonly Source[], replacements: Set<string>, deps: TableCheckDeps): Promise<Source[]> {
  // The user has asked for the log or the change feed itself.
  if (files.every((file) => HIDDEN_NAME.test(topNameOf(table, file)))) return [];
  const states = await readDeltaLog(table.root, deps);
  // The directory only happens to lie below a table.
  if (!files.some(({ path }) => states.has(path))) return [];
  for (const { name, path } of files) if (states.get(path) === "replacement") replacements.add(name);
  const outdated = files.filter(({ path }) => states.get(path) === "outdated");
  report(table, table.root, outdated, "has rows that its Delta table has deleted or rewritten", deps);
  const foreign = files.filter(({ path, operand }) => operand !== null && !states.has(path));
  for (const { name } of foreign) deps.note(`${name}: skipped, because it is not a data file of its Delta table; name it to import it`);
  return foreign;
}

async function checkIceberg(table: IcebergTable, files: readonly Source[], deps: TableCheckDeps): Promise<void> {
  const data = files.filter((file) => topNameOf(table, file) === ICEBERG_DATA);
  const metadata = files.filter((file) => topNameOf(table, file) === ICEBERG_METADATA);
  if (data.length === 0 && metadata.length === 0) return;
  const metadataName = await newestMetadata(table.root, table.metadataNames);
  const location = join(table.root, ICEBERG_METADATA, metadataName);
  if (data.length > 0 && !(await hasOnlyCurrentRows(table.root, metadataName))) {
    report(table, location, data, "belongs to an Iceberg table whose files also hold deleted, rewritten or uncommitted rows", deps);
  }
  report(table, location, metadata, "is the metadata of an Iceberg table, and has none of its rows", deps);
}

/** `location` is what a query engine opens. Throws `InvalidFile` if one of the files was found in a directory. */
function report(table: Table, location: string, files: readonly Source[], problem: string, { note }: TableCheckDeps): void {
  const file = files.find(({ operand }) => operand !== null) ?? files[0];
  if (file === undefined) return;
  const query = `copy (from ${table.kind}_scan('${location.replaceAll("'", "''")}')) to 'rows.parquet'`;
  const text = `${file.name}: ${problem}; to import only the current rows, save them to a file first, as in DuckDB: ${query}`;
  if (file.operand !== null) throw new InvalidFile(text);
  note(text);
}

/** Returns the name in the table's root under which the file lies. */
function topNameOf({ root }: Table, { path }: Source): string {
  return relative(root, path).split(sep)[0] ?? "";
}
