/**
 * Deletes the files in a table's directory that may still have erased rows or their bounds: those of the expired snapshots, and whatever
 * crashes, dropped plans and restores have left. Metadata files hold no values, and stay.
 *
 * Every file that is written after an erasure has expired the snapshots has its mark, and no unmarked file is added to the table any more.
 * So this can run on any node, concurrently with commits.
 */
import { OBJECT_DELETE_KEYS_MAX } from "../../../domain/limits.ts";
import { deleteAll, type ObjectStore } from "../../../io/storage/object-store.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { hasErasureMark } from "../../../metadata/state/erasure-mark.ts";
import type { ManifestFile } from "./manifest-list.ts";
import type { TableDirectory } from "./table-directory.ts";
import type { TableVersion } from "./table-metadata.ts";
import { isDataOrAvroFile, keyOfUrl } from "./table-paths.ts";

/** `mayDelete` is called between each listing and its deletes. Returns false if that has ended the work early. */
export async function deleteUnlistedFiles(
  store: Pick<ObjectStore, "description" | "list" | "delete">,
  directory: TableDirectory,
  table: TableVersion,
  mayDelete: () => Promise<boolean>,
): Promise<boolean> {
  const listed = await findListedKeys(directory, table);
  const isUnlisted = (key: string): boolean =>
    isDataOrAvroFile(directory.key, key) && !hasErasureMark(key, table.erasureMark ?? "") && !listed.has(key);
  let after: string | null = null;
  do {
    const page = await store.list(`${directory.key}/`, { after, limit: OBJECT_DELETE_KEYS_MAX, isDurable: true });
    const keys = page.objects.map(({ key }) => key).filter(isUnlisted);
    if (keys.length > 0 && !(await mayDelete())) return false;
    await deleteAll(store, keys);
    after = page.next;
  } while (after !== null);
  return true;
}

/** An unmarked file of a later version is among these. */
async function findListedKeys(directory: TableDirectory, { snapshots }: TableVersion): Promise<Set<string>> {
  const keys = new Set<string>();
  const addManifest = async (manifest: ManifestFile): Promise<void> => {
    const key = keyOfUrl(directory.key, manifest.url);
    if (keys.has(key)) return;
    keys.add(key);
    for (const { status, file } of await directory.readEntries(manifest)) {
      if (status !== "deleted") keys.add(keyOfUrl(directory.key, file.url));
    }
  };
  for (const snapshot of snapshots.toReversed()) {
    // An earlier snapshot may expire at any time. But without the files of the current one, the table's rows would be deleted.
    const allowExpiry = (error: unknown): [] => {
      if (snapshot === snapshots.at(-1) || !isPicoError(error, "conflict")) throw error;
      return [];
    };
    keys.add(keyOfUrl(directory.key, snapshot["manifest-list"]));
    for (const manifest of await directory.readManifests(snapshot).catch(allowExpiry)) await addManifest(manifest).catch(allowExpiry);
  }
  return keys;
}
