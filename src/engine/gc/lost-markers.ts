/**
 * The markers of a store held against the command log: those that tell of commands which it lacks. Somebody had applied them, so the
 * database was set back, and may have gone on since with others under the same indexes.
 */
import { isPicoError } from "../../lib/errors.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { ObjectStore } from "../../storage/object-store.ts";
import { readMarker, type StoreMarker } from "./markers.ts";

/** Markers in a store, from the highest down, that are held against the command log: a few, unless the store refuses to delete. */
const MARKERS_COMPARED_MAX = 100;

export interface MarkedLog {
  readonly store: ObjectStore;
  readonly clusterId: string;
  /** Of the database, 32 hex digits. Markers of others are not looked at. */
  readonly clusterIdentity: string;
  readonly metadata: Pick<Metadata, "view" | "catchUp" | "rowIdAt">;
}

export interface LostMarker {
  readonly index: number;
  /** What the log lacks, in words. */
  readonly lost: string;
}

/**
 * `indexes` ascending; the highest are looked at, and come first. One that is damaged still tells by its key how far the log was. Rejects as
 * database and store do.
 */
export async function findLostMarkers(log: MarkedLog, indexes: readonly number[]): Promise<readonly LostMarker[]> {
  const { store, clusterId, clusterIdentity, metadata } = log;
  const found: LostMarker[] = [];
  for (const index of indexes.slice(-MARKERS_COMPARED_MAX).reverse()) {
    const marker = await readIfWhole(store, clusterId, index);
    if (marker === null || (marker !== "damaged" && marker.clusterIdentity !== clusterIdentity)) continue;
    // Another node may be ahead of this one.
    if (metadata.view.appliedIndex < index) await metadata.catchUp();
    const { appliedIndex } = metadata.view;
    if (appliedIndex < index) {
      found.push({ index, lost: `commands ${appliedIndex + 1} to ${index}` });
      continue;
    }
    if (marker === "damaged") continue;
    const rowId = await metadata.rowIdAt(index);
    // A row that is truncated cannot be compared.
    if (rowId === null || rowId === marker.rowId) continue;
    found.push({ index, lost: `command ${index} and those before it, from where the two histories part` });
  }
  return found;
}

async function readIfWhole(store: ObjectStore, clusterId: string, index: number): Promise<StoreMarker | "damaged" | null> {
  try {
    return await readMarker(store, clusterId, index);
  } catch (error) {
    if (isPicoError(error, "corrupt")) return "damaged";
    throw error;
  }
}
