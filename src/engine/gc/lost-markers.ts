/**
 * Compares the markers in a store with the command log, to find those that record commands the log is missing. Some node had
 * applied those commands, so the database was rolled back. It may since have reused their indexes for other commands.
 */

import type { ObjectStore } from "../../io/storage/object-store.ts";
import { isPicoError } from "../../lib/errors.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { readMarker, type StoreMarker } from "./markers.ts";

/** How many of the highest markers are compared. There are only a few, unless the store rejects deletes. */
const MARKERS_COMPARED_MAX = 100;

export interface MarkedLog {
  readonly store: ObjectStore;
  readonly clusterId: string;
  /** Identifies the database: 32 hex digits. Markers of other databases are ignored. */
  readonly clusterIdentity: string;
  readonly metadata: Pick<Metadata, "view" | "catchUp" | "rowIdAt">;
}

export interface LostMarker {
  readonly index: number;
  /** Describes the missing commands, for error messages. */
  readonly lost: string;
}

/**
 * Checks the highest of `indexes`, which must be ascending, and returns the lost markers, highest first. A corrupt marker
 * still shows by its key how far the log had got. Rejects if the database or the store fails.
 */
export async function findLostMarkers(log: MarkedLog, indexes: readonly number[]): Promise<readonly LostMarker[]> {
  const { store, clusterId, clusterIdentity, metadata } = log;
  const found: LostMarker[] = [];
  for (const index of indexes.slice(-MARKERS_COMPARED_MAX).reverse()) {
    const marker = await readIfIntact(store, clusterId, index);
    if (marker === null || (marker !== "corrupt" && marker.clusterIdentity !== clusterIdentity)) continue;
    // Another node may be ahead of this one.
    if (metadata.view.appliedIndex < index) await metadata.catchUp();
    const { appliedIndex } = metadata.view;
    if (appliedIndex < index) {
      found.push({ index, lost: `commands ${appliedIndex + 1} to ${index}` });
      continue;
    }
    if (marker === "corrupt") continue;
    const rowId = await metadata.rowIdAt(index);
    // A truncated row cannot be compared.
    if (rowId === null || rowId === marker.rowId) continue;
    found.push({ index, lost: `command ${index} and those before it, back to where the two histories diverge` });
  }
  return found;
}

async function readIfIntact(store: ObjectStore, clusterId: string, index: number): Promise<StoreMarker | "corrupt" | null> {
  try {
    return await readMarker(store, clusterId, index);
  } catch (error) {
    if (isPicoError(error, "corrupt")) return "corrupt";
    throw error;
  }
}
