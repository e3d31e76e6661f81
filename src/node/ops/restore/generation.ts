/** Chooses a generation of an archive by its time, and checks that the archive has its copies. */
import type { ObjectStore, ReplacingStore } from "../../../io/storage/object-store.ts";
import { isPicoError, messageOf, PicoError } from "../../../lib/errors.ts";
import { countStillFrozen, describeFrozen } from "../backup/archive/archive-bucket.ts";
import { noBackup } from "../backup/archive/place.ts";
import { listSizes } from "../backup/capture/contents.ts";
import { backupKey, backupRoot, type Image, listImages, readImage, readOutline } from "../backup/core/archive-format.ts";
import { checkSize, type Fault } from "../backup/core/item-copy.ts";
import { formatMoment } from "../backup/core/report.ts";
import { type CopyDeps, unusableLocation } from "../backup/core/setup.ts";

export const OTHER_GENERATION = "choose another generation with --at (pico backup --list shows them)";

/** The first words of an error. */
type Refusal = "not restored" | "not opened";

/** Adds the remedy for someone who is undoing an upgrade, and so cannot follow the error's own advice. Returns other errors unchanged. */
export function explainNewerVersion(error: unknown, refusal: Refusal): unknown {
  if (!isPicoError(error, "incompatible")) return error;
  const remedy = "or choose a generation from before the upgrade with --at (pico backup --list shows them)";
  return new PicoError("incompatible", `${refusal}: ${error.message}, ${remedy}`, error.details, error);
}

export function noGenerations(directory: string): PicoError {
  return unusableLocation(`${directory} is a data directory, which has no generations; leave out --at`);
}

/** Returns the faults that a listing shows, by the item's key. Throws `settings` if copies must be thawed, which no flag replaces. */
export async function findListedFaults(
  { clusterId }: CopyDeps,
  store: ReplacingStore,
  { items }: Image,
  refusal: Refusal,
): Promise<Map<string, Fault>> {
  const frozenKeys = new Set<string>();
  const sizes = await listSizes(store, `${backupRoot(clusterId)}/`, frozenKeys);
  const frozenCount = await countStillFrozen(
    store,
    items.map((item) => backupKey(clusterId, item)).filter((key) => frozenKeys.has(key)),
  );
  if (frozenCount > 0) throw unusableLocation(`${refusal}: ${describeFrozen(frozenCount, store)}`);
  const faults = new Map<string, Fault>();
  for (const item of items) {
    const key = backupKey(clusterId, item);
    const fault = checkSize({ clusterId, item }, { store, key }, sizes.get(key) ?? null);
    if (fault !== null) faults.set(item.key, fault);
  }
  return faults;
}

/** Never falls back to an earlier generation: only the operator can decide to lose more. */
export async function readGeneration(store: ObjectStore, clusterId: string, atMs: number | null, refusal: Refusal): Promise<Image> {
  const indexes = await listImages(store, clusterId);
  const oldest = indexes.at(-1);
  if (oldest === undefined) throw noBackup(store, clusterId, "--from");
  for (const index of indexes) {
    if (atMs !== null && index > atMs && (await timeOf(store, clusterId, index)) > atMs) continue;
    try {
      return await readImage(store, clusterId, index);
    } catch (error) {
      if (!isPicoError(error, "corrupt")) throw explainNewerVersion(error, refusal);
      throw new PicoError("corrupt", `${refusal}: ${messageOf(error)}; ${OTHER_GENERATION}`, { where: store.description }, error);
    }
  }
  throw unusableLocation(`every generation in ${store.description} is later than --at; the oldest is that of ${formatMoment(oldest)}`);
}

/** An index is later than its generation's time if the clock was once set back. */
async function timeOf(store: ObjectStore, clusterId: string, index: number): Promise<number> {
  try {
    return (await readOutline(store, clusterId, index)).atMs;
  } catch (error) {
    if (isPicoError(error, "corrupt")) return index;
    throw error;
  }
}
