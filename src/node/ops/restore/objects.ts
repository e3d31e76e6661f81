/** Checks a restored state against the object store: the highest marker, and every data object that the state references. */
import { findLostMarkers } from "../../../engine/gc/lost-markers.ts";
import { highestMarker, listMarkers } from "../../../engine/gc/markers.ts";
import { listAll } from "../../../io/storage/object-store.ts";
import { PicoError } from "../../../lib/errors.ts";
import { formatCount } from "../../../lib/format-count.ts";
import { mirrorPrefix } from "../../../metadata/mirror/object-format.ts";
import { objectKey, objectPrefix, parseObjectKey } from "../../../metadata/state/entries.ts";
import type { Obstacle } from "../../consistency/obstacles.ts";
import type { RestoredLog } from "./log.ts";
import type { RestoreOptions } from "./options.ts";

/** The most streams or objects that a report or an error lists. */
export const RESTORE_ITEMS_MAX = 100;

export interface ObjectFindings {
  /** The number of live objects that exist with the expected size. */
  readonly found: number;
  /** Objects that are in the store but unknown to the state. */
  readonly orphanCount: number;
  readonly orphanBytes: number;
  readonly objectIdMax: number;
  readonly obstacles: readonly Obstacle[];
}

/**
 * An object is deleted only after the command that allows it has been mirrored, so a marker beyond the end of the mirror means
 * corruption. Throws `corrupt` in that case, as well as the errors of `highestMarker`.
 */
export async function assertMarkerReached({ store, clusterId }: RestoreOptions, { metadata }: RestoredLog): Promise<void> {
  const { view, clusterIdentity } = metadata;
  const highest = await highestMarker(store, clusterId);
  if (highest === null) return;
  const [lost] = await findLostMarkers({ store, clusterId, clusterIdentity, metadata }, await listMarkers(store, clusterId));
  if (lost === undefined && highest.clusterIdentity === clusterIdentity) return;
  const { index } = lost ?? highest;
  throw new PicoError(
    "corrupt",
    `not restored: a marker in ${store.description} shows that the log of ${highest.clusterIdentity} once reached ${index}, but the mirror of ${clusterIdentity} ends at ${view.appliedIndex}: ` +
      "mirror objects are missing or belong to another cluster; recover them (a versioned bucket keeps old versions) and restore again",
    { where: mirrorPrefix(clusterId), marker: index, index: view.appliedIndex },
  );
}

/** Checks that every live object is in the store with the expected size, and counts orphans. */
export async function compareObjects(
  options: Pick<RestoreOptions, "store" | "clusterId" | "onProgress">,
  { metadata }: { readonly metadata: Pick<RestoredLog["metadata"], "view"> },
): Promise<ObjectFindings> {
  const { store, clusterId, onProgress } = options;
  const { view } = metadata;
  const missing = new Map<string, number>();
  for (const entry of view.objects()) if (entry.state === "live") missing.set(objectKey(clusterId, entry), entry.summary?.sizeBytes ?? 0);
  const wanted = missing.size;
  const result = { orphanCount: 0, orphanBytes: 0, objectIdMax: 0 };
  let seen = 0;
  for await (const { key, sizeBytes } of listAll(store, objectPrefix(clusterId))) {
    onProgress({ step: "objects", done: ++seen });
    // A key in another format has no id, so it cannot collide with the ids assigned from here on.
    const named = parseObjectKey(clusterId, key);
    if (named === null) continue;
    const { objectId } = named;
    result.objectIdMax = Math.max(result.objectIdMax, objectId);
    if (missing.get(key) === sizeBytes) missing.delete(key);
    const entry = view.object(objectId);
    if (entry !== null && objectKey(clusterId, entry) === key) continue;
    result.orphanCount += 1;
    result.orphanBytes += sizeBytes;
  }
  const named = [...missing.keys()].slice(0, RESTORE_ITEMS_MAX).join(", ");
  const obstacle: Obstacle = {
    kind: "lost_object",
    message: `${formatCount(missing.size, "data object")} missing or truncated in ${store.description}: ${named}`,
    remedy: "recover them if you can",
    consequence: "their records cannot be read, and the first start may need --accept-missing",
  };
  return { ...result, found: wanted - missing.size, obstacles: missing.size === 0 ? [] : [obstacle] };
}
