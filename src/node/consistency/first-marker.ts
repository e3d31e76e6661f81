/**
 * Ties a store to one database from the first start on. Other markers (`engine/gc/markers.ts`) are written only before a delete, so until
 * the first upload a node with another database could join unnoticed.
 *
 * The first marker has index 0, which every log has reached, so it states nothing but the database's identity. All nodes create it under
 * the same key, so one database wins even if two start at the same time. The next marker replaces it.
 */
import { encodeMarker, highestMarker, markerKey, markerPrefix, type StoreMarker } from "../../engine/gc/markers.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";

export const FIRST_MARKER_INDEX = 0;
/** The log has no row at that index. */
export const FIRST_MARKER_ROW_ID = "0".repeat(32);

export interface FirstMarkerDeps {
  readonly store: ObjectStore;
  readonly clusterId: string;
  readonly clusterIdentity: string;
}

/** Call before registering. Writes nothing if the store has a marker. Throws `corrupt` if it is another database's, and store errors. */
export async function tieStoreToDatabase(deps: FirstMarkerDeps): Promise<void> {
  const { store, clusterId, clusterIdentity } = deps;
  const marker = (await highestMarker(store, clusterId)) ?? (await createFirstMarker(deps));
  if (marker !== null && marker.clusterIdentity !== clusterIdentity) throw storeTakenError(deps, marker);
}

/** Returns the highest marker afterwards, whichever node wrote it. */
async function createFirstMarker({ store, clusterId, clusterIdentity }: FirstMarkerDeps): Promise<StoreMarker | null> {
  const marker = { index: FIRST_MARKER_INDEX, rowId: FIRST_MARKER_ROW_ID, clusterIdentity, clusterId };
  try {
    await store.create(markerKey(clusterId, marker.index), encodeMarker(marker));
  } catch (error) {
    // A node must be able to restart on a full store. A new node still waits for space, because it needs a node marker.
    if (!isPicoError(error, "storage_full")) throw error;
  }
  return highestMarker(store, clusterId);
}

/** The error for a store in which a node with another database has started. */
export function storeTakenError({ store, clusterId, clusterIdentity }: FirstMarkerDeps, marker: StoreMarker): PicoError {
  return new PicoError(
    "corrupt",
    `a node with another database has used this store: ${markerKey(clusterId, marker.index)} in ${store.description} belongs to database ${marker.clusterIdentity}, but this one is ${clusterIdentity}. Nothing was changed. ${storeTakenRemedy(clusterId)}`,
    { where: "the database" },
  );
}

export function storeTakenRemedy(clusterId: string): string {
  return `Correct --meta-url or --data-dir, or choose another prefix in --storage. If the other cluster was abandoned without data, stop its nodes, and delete everything below ${markerPrefix(clusterId)} and ${nodeMarkerPrefix(clusterId)} in the store`;
}

/** See `node/core/shared-store-check.ts`. */
export function nodeMarkerPrefix(clusterId: string): string {
  return `${clusterId}/node/`;
}
