/** Finds the files that a table needs at one version. */
import type { SnapshotRow } from "../../../../io/sql/sql-store.ts";
import { mapConcurrently } from "../../../../lib/async/map-concurrently.ts";
import { utf8Encoder } from "../../../../lib/bytes.ts";
import { isPicoError } from "../../../../lib/errors.ts";
import type { TablePointer } from "../../../../metadata/state/table-export.ts";
import type { TableDirectory } from "../../../../services/export/iceberg/table-directory.ts";
import type { Snapshot } from "../../../../services/export/iceberg/table-metadata.ts";
import { keyOfUrl, metadataKey, versionHintKey } from "../../../../services/export/iceberg/table-paths.ts";
import type { Item } from "../core/archive-format.ts";
import { CONCURRENT_COPIES } from "../core/item-copy.ts";

export interface TableFiles {
  /** Those of the current snapshot, and those that wait for a commit. */
  readonly current: readonly Item[];
  /** Those that only earlier snapshots need. They may expire at any time. */
  readonly earlier: readonly Item[];
  readonly versions: readonly SnapshotRow[];
}

/** Throws `conflict` if a current file is missing. */
export async function findTableFiles(
  directory: TableDirectory,
  { version, waiting }: Pick<TablePointer, "version" | "waiting">,
): Promise<TableFiles> {
  // By key, because a file of a table that has moved can have several URLs.
  const items = new Map<string, Item>();
  const add = (url: string, sizeBytes: number) => {
    const key = keyOfUrl(directory.key, url);
    items.set(key, { store: "files", key, sizeBytes });
  };
  const addUnsized = async (url: string) => add(url, (await directory.store.size(keyOfUrl(directory.key, url))) ?? 0);
  const addSnapshot = async (snapshot: Snapshot): Promise<void> => {
    for (const manifest of await directory.readManifests(snapshot)) {
      if (items.has(keyOfUrl(directory.key, manifest.url))) continue;
      add(manifest.url, manifest.manifest_length);
      for (const { status, file } of await directory.readEntries(manifest)) if (status !== "deleted") add(file.url, file.sizeBytes);
    }
    await addUnsized(snapshot["manifest-list"]);
  };
  const snapshots = version === 0 ? [] : (await directory.readVersion(version)).snapshots;
  const versions: SnapshotRow[] = [];
  if (version > 0) {
    versions.push({ key: metadataKey(directory.key, version), value: await directory.read(directory.metadataUrl(version)) });
    versions.push({ key: versionHintKey(directory.key), value: utf8Encoder.encode(String(version)) });
  }
  await mapConcurrently(waiting, CONCURRENT_COPIES, ({ key }) => addUnsized(directory.urlOf(key)));
  for (const snapshot of snapshots.slice(-1)) await addSnapshot(snapshot);
  const current = [...items.values()];
  await mapConcurrently(snapshots.slice(0, -1), CONCURRENT_COPIES, (snapshot) =>
    addSnapshot(snapshot).catch((error: unknown) => {
      if (!isPicoError(error, "conflict")) throw error;
    }),
  );
  return { current, earlier: [...items.values()].slice(current.length), versions };
}
