/** Finds and deletes whole tables by the keys of their files, so that a damaged table is no obstacle. */
import { OBJECT_DELETE_KEYS_MAX } from "../../../domain/limits.ts";
import { deleteAll, type ListPage, type ObjectStore } from "../../../io/storage/object-store.ts";
import { streamDirectory } from "../formats/paths.ts";
import { isFileOfTable, TABLES_ROOT, tableDirectory, tableDirectoryOfKey } from "./table-paths.ts";

type ListingStore = Pick<ObjectStore, "description" | "list" | "delete">;

/** Returns the ids of this cluster's tables that have a file, among those of all streams and topics that have had the name. */
export async function findTableIds(store: ListingStore, name: string, clusterIdentity: string): Promise<Set<number>> {
  const ids = new Map<string, number>();
  let after: string | null = null;
  do {
    const page: ListPage = await store.list(`${TABLES_ROOT}/${streamDirectory(name)}/`, { after, limit: OBJECT_DELETE_KEYS_MAX });
    for (const { key } of page.objects) {
      const directory = tableDirectoryOfKey(key);
      const id = Number(/-(\d+)$/.exec(directory)?.[1]);
      if (directory === tableDirectory(name, clusterIdentity, id) && isFileOfTable(directory, key)) ids.set(directory, id);
    }
    const last = tableDirectoryOfKey(page.objects.at(-1)?.key ?? "");
    // `0` follows `/`, so this skips the rest of that directory.
    after = page.next !== null && ids.has(last) ? `${last}0` : page.next;
  } while (after !== null);
  return new Set(ids.values());
}

/** Returns the number of files in the directory that are not the table's, or null if `mayDelete` has ended the work early. */
export async function deleteTableFiles(store: ListingStore, directory: string, mayDelete: () => boolean): Promise<number | null> {
  let otherCount = 0;
  let after: string | null = null;
  do {
    const page: ListPage = await store.list(`${directory}/`, { after, limit: OBJECT_DELETE_KEYS_MAX, isDurable: true });
    const keys = page.objects.map(({ key }) => key).filter((key) => isFileOfTable(directory, key));
    if (keys.length > 0 && !mayDelete()) return null;
    await deleteAll(store, keys);
    otherCount += page.objects.length - keys.length;
    after = page.next;
  } while (after !== null);
  return otherCount;
}
