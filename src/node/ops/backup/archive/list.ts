/** Describes the generations of an archive. It needs nothing but the archive. */
import type { StorageSettings } from "../../../config/settings.ts";
import { bytesOf, forEachItem } from "../core/item-copy.ts";
import { type CopyDeps, openStore, unusableLocation } from "../core/setup.ts";
import { Archive, type Generation, isReadable, itemsOf, type UnreadableGeneration } from "./archive.ts";
import { describeFrozen, findHarmfulRules } from "./archive-bucket.ts";
import { findMixedOwners } from "./owner-check.ts";
import { dataDirectoryAt, noBackup } from "./place.ts";

export interface GenerationStatus {
  readonly atMs: number;
  readonly objects: number;
  readonly objectBytes: number;
  /** What is missing or damaged in the archive. */
  readonly faults: readonly string[];
  /** What the cluster lacked at that time, unless `--force` accepted it. */
  readonly losses: readonly string[];
  /** Says how many of its objects are in a storage class such as Glacier, or is null if none is. */
  readonly frozen: string | null;
}

export interface ArchiveStatus {
  /** At least one, newest first. */
  readonly generations: readonly GenerationStatus[];
  /** What keeps backups from deleting old generations, or null. */
  readonly pruningFault: string | null;
}

/** With `isVerifying` it reads every copy; otherwise it compares their sizes. */
export async function listGenerations(deps: CopyDeps, place: StorageSettings, isVerifying: boolean): Promise<ArchiveStatus> {
  const directory = await dataDirectoryAt(place, deps.clusterId);
  if (directory !== null) {
    const remedy = "check it by restoring it with pico restore --from, or back up to another place with --keep";
    throw unusableLocation(`${directory} is a data directory, which has no generations; ${remedy}`);
  }
  await using opened = new AsyncDisposableStack();
  const archive = await Archive.open(await openStore(deps, place, { isReadOnly: true }, opened), deps.clusterId);
  if (archive.generations.length === 0) throw noBackup(archive.store, deps.clusterId, "--to");
  if (isVerifying) await forEachItem(deps, "verifying", itemsOf(archive.generations), (task) => archive.verify(task));
  if (isVerifying && archive.recordedItems.values().some(({ store }) => store === "files")) {
    deps.log.warn("the files of tables have no checksums; to compare them with the cluster's, use --verify without --list");
  }
  for (const warning of await findHarmfulRules(archive.store, deps.clusterId)) deps.log.warn(warning);
  const generations = archive.generations.map((generation) => statusOf(archive, generation));
  return { generations, pruningFault: await findMixedOwners(place, deps.clusterId) };
}

export function statusOf(archive: Archive, generation: Generation | UnreadableGeneration): GenerationStatus {
  if (!isReadable(generation))
    return { atMs: generation.index, objects: 0, objectBytes: 0, faults: [generation.error], losses: [], frozen: null };
  const { atMs, items, losses = [] } = generation;
  const frozenCount = items.filter((item) => archive.isFrozen(item)).length;
  return {
    atMs,
    frozen: frozenCount === 0 ? null : describeFrozen(frozenCount, archive.store),
    objects: items.length,
    objectBytes: bytesOf(items),
    faults: items.flatMap((item) => archive.faultOf(item)?.message ?? []),
    losses: losses.filter(({ state }) => state !== "accepted").map(({ message }) => message),
  };
}
