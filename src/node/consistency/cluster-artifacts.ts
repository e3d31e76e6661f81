/**
 * The artifacts that a cluster leaves in its stores, which a new, emptied or unrelated database does not know about. This list is
 * shared by the check before a database is created (`missing-database.ts`) and the check of an existing database against its stores
 * (`consistency-check.ts`). Any new kind of stored data that survives a restart belongs here.
 */

import { formatRegistration } from "../../domain/identity/registration.ts";
import { markerKey, markerPrefix } from "../../engine/gc/markers.ts";
import type { WalStore } from "../../engine/wal/wal-store.ts";
import { listAll, type ObjectStore } from "../../io/storage/object-store.ts";
import { mirrorPrefix } from "../../metadata/mirror/object-format.ts";
import { objectPrefix } from "../../metadata/state/entries.ts";
import { payloadsPrefix } from "../../metadata/state/payload-key.ts";
import { FIRST_MARKER_INDEX, nodeMarkerPrefix } from "./first-marker.ts";

export interface ClusterStores {
  readonly store: Pick<ObjectStore, "description" | "list">;
  readonly wal: Pick<WalStore, "description" | "registrations">;
  readonly clusterId: string;
}

/**
 * Each function describes the first artifact of its kind (`s3://bucket holds picomq/data/…`), or returns null if there is none.
 * Store errors are rethrown. The order decides which artifact an error message names.
 */
export const CLUSTER_ARTIFACTS = {
  /** A restore writes its database last, and could not be repeated once a node had created another. */
  restoreClaim: (stores: ClusterStores) => firstKey(stores, restoreClaimKey(stores.clusterId)),
  /** The highest marker names a command log row that the database must contain. */
  marker: (stores: ClusterStores) => firstKey(stores, markerPrefix(stores.clusterId), markerKey(stores.clusterId, FIRST_MARKER_INDEX)),
  /** Object ids are assigned by commands, so an empty database has no data objects. */
  dataObject: (stores: ClusterStores) => firstKey(stores, objectPrefix(stores.clusterId)),
  /** A payload's key names a stream id, which a new database would assign again. */
  payload: (stores: ClusterStores) => firstKey(stores, payloadsPrefix(stores.clusterId)),
  /** The mirror must belong to this database's log, or a node with mirroring enabled refuses to start (`Mirror.check`). */
  mirror: (stores: ClusterStores) => firstKey(stores, mirrorPrefix(stores.clusterId)),
  /** A node registers before it writes its first segment. */
  wal: async ({ wal }: ClusterStores) => {
    const [registration] = await wal.registrations();
    return registration === undefined ? null : `${wal.description} holds the WAL of registration ${formatRegistration(registration)}`;
  },
  /** A node writes these markers once its database exists. Releases up to 0.4.0 write only the node marker. */
  firstStart: async (stores: ClusterStores) =>
    (await firstKey(stores, markerPrefix(stores.clusterId))) ?? firstKey(stores, nodeMarkerPrefix(stores.clusterId)),
} as const;

/** Exists while a restore fills the store. */
export function restoreClaimKey(clusterId: string): string {
  return `${clusterId}/probe/restore`;
}

async function firstKey({ store }: ClusterStores, prefix: string, after: string | null = null): Promise<string | null> {
  for await (const { key } of listAll(store, prefix, 1, after)) return `${store.description} holds ${key}`;
  return null;
}
