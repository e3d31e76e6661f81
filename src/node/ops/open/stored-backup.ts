/** Reads the image of a backup, from an archive or a data directory, and finds out which of its objects are missing. */
import type { StorageSettings } from "../../config/settings.ts";
import { describeSibling } from "../backup/archive/lineage.ts";
import { dataDirectoryAt } from "../backup/archive/place.ts";
import { copyInRounds, type Destination } from "../backup/capture/rounds.ts";
import { openSource } from "../backup/capture/source.ts";
import { backupKey, type Image, type Item } from "../backup/core/archive-format.ts";
import { checkStoredSize } from "../backup/core/item-copy.ts";
import { type CopyDeps, openStore, setupIn } from "../backup/core/setup.ts";
import { findListedFaults, noGenerations, OTHER_GENERATION, readGeneration } from "../restore/generation.ts";
import type { BackupObjects } from "./read-through-store.ts";

export interface StoredBackup {
  readonly image: Image;
  readonly objects: BackupObjects;
  readonly warnings: readonly string[];
}

/** It copies nothing, so the rounds only check the sizes of the originals. */
const NOWHERE: Destination = { begin: async () => {}, has: async () => false, copy: checkStoredSize };

/** `opened` closes the backup's store, which is opened for reading only. */
export async function readBackup(
  deps: CopyDeps,
  place: StorageSettings,
  atMs: number | null,
  opened: AsyncDisposableStack,
): Promise<StoredBackup> {
  const directory = await dataDirectoryAt(place, deps.clusterId);
  if (directory === null) return readArchive(deps, place, atMs, opened);
  if (atMs !== null) throw noGenerations(directory);
  return readDirectory(deps, directory, opened);
}

async function readArchive(
  deps: CopyDeps,
  place: StorageSettings,
  atMs: number | null,
  opened: AsyncDisposableStack,
): Promise<StoredBackup> {
  const { clusterId } = deps;
  const store = await openStore(deps, place, { isReadOnly: true }, opened);
  const image = await readGeneration(store, clusterId, atMs, "not opened");
  const faults = await findListedFaults(deps, store, image, "not opened");
  const copiedKeys = new Set(image.items.map(({ key }) => key));
  const losses = (image.losses ?? []).filter(({ key }) => !copiedKeys.has(key));
  const warnings = [...losses, ...faults.values()].map(describeLack);
  if (atMs === null) {
    for (const sibling of image.siblings ?? []) warnings.push(`${describeSibling(sibling)}; if you meant that one, choose it with --at`);
  }
  const objects: BackupObjects = {
    description: store.description,
    atMs: image.atMs,
    sizes: sizesOf(image.items),
    remedy: `a later backup may have deleted this generation. Pause the backups, and ${OTHER_GENERATION}`,
    read: (key, range) => store.read(backupKey(clusterId, { store: "objects", key }), range),
  };
  return { image, objects, warnings };
}

async function readDirectory(deps: CopyDeps, directory: string, opened: AsyncDisposableStack): Promise<StoredBackup> {
  const source = await openSource(deps, setupIn(directory, deps.clusterId), opened);
  await using reading = new AsyncDisposableStack();
  const { image, faultyItems, lostRecords } = await copyInRounds(deps, source, NOWHERE, reading);
  // The image has the time of this reading. A directory does not record when it was made, but its last command is close to that.
  const atMs = image.database.logRows.at(-1)?.atMs ?? image.atMs;
  const objects: BackupObjects = {
    description: source.objects.description,
    atMs,
    sizes: sizesOf(image.items),
    remedy: "a node that runs on this directory may have deleted it. Open the directory again",
    read: (key, range) => source.objects.read(key, range),
  };
  const warnings = [...lostRecords, ...faultyItems.map(({ fault }) => fault)].map(describeLack);
  return { image: { ...image, atMs }, objects, warnings };
}

function describeLack({ message }: { readonly message: string }): string {
  return `data is missing from this backup: ${message}`;
}

function sizesOf(items: readonly Item[]): Map<string, number> {
  return new Map(items.filter(({ store }) => store === "objects").map(({ key, sizeBytes }) => [key, sizeBytes]));
}
