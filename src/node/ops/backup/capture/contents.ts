/** Finds the items that a setup needs at one moment. */
import type { SnapshotRow } from "../../../../io/sql/sql-store.ts";
import { listAll, type ObjectStore } from "../../../../io/storage/object-store.ts";
import { isPicoError, messageOf } from "../../../../lib/errors.ts";
import type { MetadataLog } from "../../../../metadata/metadata-log.ts";
import { objectKey } from "../../../../metadata/state/entries.ts";
import { metadataKey, TABLES_ROOT } from "../../../../services/export/iceberg/table-paths.ts";
import { findTable, type Table, tableScopeIds } from "../../../../services/export/table-lookup.ts";
import type { Item } from "../core/archive-format.ts";
import { isOnFiles, unusableLocation } from "../core/setup.ts";
import { type FormerTable, findFormerTables, isCopyOfTable } from "./former-tables.ts";
import type { Source } from "./source.ts";
import { findTableFiles, type TableFiles } from "./table-files.ts";

export interface Contents {
  /** Data objects, and the current files of tables. */
  readonly required: Item[];
  /** The files of tables' earlier snapshots. */
  readonly optional: Item[];
  readonly tableFiles: SnapshotRow[];
  readonly unreadableTables: UnreadableTable[];
  /** Says why the tables of deleted and expired streams are left out, or is null if they are not. */
  readonly listingFailure: string | null;
  /** One for each directory that is left out although nothing is lost. */
  readonly warnings: string[];
}

export interface UnreadableTable {
  /** The key of its directory. */
  readonly key: string;
  readonly version: number;
  /** The table is not there at all, as with a wrong `--files`, or after its directory was moved away. */
  readonly isAbsent: boolean;
  readonly message: string;
}

/** Leaves out the payloads, which the metadata does not list. Throws `settings` if the object store is not the cluster's. */
export async function findContents(source: Source, metadata: MetadataLog): Promise<Contents> {
  const { view } = metadata;
  const { clusterId } = source.setup;
  const { tables: formerTables, listingFailure } = await findFormerTables(source.files, metadata);
  const contents: Contents = { required: [], optional: [], tableFiles: [], unreadableTables: [], listingFailure, warnings: [] };
  for (const entry of view.objects()) {
    if (entry.state !== "live") continue;
    contents.required.push({ store: "objects", key: objectKey(clusterId, entry), sizeBytes: entry.summary?.sizeBytes ?? 0 });
  }
  // Every node leaves a marker in its store, but no node has run on the backup of a young one.
  const mayBeEmpty = isOnFiles(source.setup) && contents.required.length === 0 && [...view.payloadScopes()].length === 0;
  if (!mayBeEmpty && (await listAll(source.objects, `${clusterId}/`, 1).next()).done) {
    throw unusableLocation(
      `${source.objects.description} has nothing below ${clusterId}/; pass the --storage and --cluster-id of the nodes`,
    );
  }
  for (const scopeId of tableScopeIds(view)) {
    const table = findTable(metadata, source.files, scopeId);
    if (table !== null) await addTable(contents, table);
  }
  for (const table of formerTables) await addFormerTable(contents, table);
  return contents;
}

/** One table must not prevent the backup of everything else. */
async function addTable(contents: Contents, table: Table): Promise<void> {
  const { name, directory, pointer } = table;
  const leaveOut = (isAbsent: boolean, reason: string): void => {
    const message = `the table of ${name} is not in the backup, because ${reason}`;
    contents.unreadableTables.push({ key: directory.key, version: pointer.version, isAbsent, message });
  };
  const firstKey = pointer.version > 0 ? metadataKey(directory.key, pointer.version) : pointer.waiting[0]?.key;
  if (firstKey !== undefined && (await directory.store.size(firstKey)) === null) {
    return leaveOut(true, `files are missing from ${directory.location}; check the --files of pico backup`);
  }
  try {
    addFiles(contents, await findTableFiles(directory, pointer));
  } catch (error) {
    if (!isPicoError(error, "conflict") && !isPicoError(error, "corrupt")) throw error;
    leaveOut(false, messageOf(error));
  }
}

/** No node reads such a table, so it may also have lost its permissions, or have gone to a storage class such as Glacier. */
async function addFormerTable(contents: Contents, { directory, listedVersion }: FormerTable): Promise<void> {
  let version = listedVersion;
  try {
    version = Math.max(version, await directory.readHint());
    // Without a version, the directory has only the files of a first commit that never happened.
    if (version === 0) return;
    if (isCopyOfTable(directory, await directory.readVersion(version))) {
      const problem = `${directory.location} is not in the backup, because it is a copy of a table under another name`;
      contents.warnings.push(`${problem}; move it out of ${TABLES_ROOT}, or give it its original name`);
      return;
    }
    addFiles(contents, await findTableFiles(directory, { version, waiting: [] }));
  } catch (error) {
    if (!isPicoError(error)) throw error;
    // The error's own remedy needs the stream.
    const [problem] = messageOf(error).split("; ");
    const remedy = `to drop it, run pico topic drop-table with the stream's name and --id ${directory.key.split("-").at(-1)}`;
    const message = `the table of a deleted or expired stream is not in the backup, because ${problem}; ${remedy}`;
    contents.unreadableTables.push({ key: directory.key, version, isAbsent: false, message });
  }
}

function addFiles(contents: Contents, { current, earlier, versions }: TableFiles): void {
  for (const item of current) contents.required.push(item);
  for (const item of earlier) contents.optional.push(item);
  contents.tableFiles.push(...versions);
}

/** Returns the size of each object, by its key. Adds the keys of those in a storage class such as Glacier to `frozenKeys`. */
export async function listSizes(store: Pick<ObjectStore, "list">, prefix: string, frozenKeys?: Set<string>): Promise<Map<string, number>> {
  const sizes = new Map<string, number>();
  for await (const { key, sizeBytes, isFrozen } of listAll(store, prefix)) {
    sizes.set(key, sizeBytes);
    if (isFrozen === true) frozenKeys?.add(key);
  }
  return sizes;
}
