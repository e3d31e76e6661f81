/**
 * Verifies that all nodes of one database share their stores. Comparing names is not enough: `./data/objects` and `127.0.0.1:9000`
 * are different stores on each host. Nodes with separate stores would transfer streams without their records, and take over WALs
 * that they cannot see.
 *
 * Each node id writes a node marker, `<cluster>/node/<id>`, to its object store and to its WAL bucket. Only its existence matters,
 * and it is never deleted.
 *
 * Invariant: a node stores its marker before it registers, and checks its peers' markers after it has registered. Registrations are
 * ordered, so if two nodes start concurrently, the later one sees the earlier one. If the stores differ and each sees the other,
 * both refuse to start.
 */

import { ObjectWal } from "../../engine/wal/stores/object.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { isPicoError, PicoError } from "../../lib/errors.ts";
import { awaitHeartbeatStall } from "../../metadata/membership/predecessor-monitor.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import { hasWalLocation, type ListedWal } from "../backends/consistency-check.ts";
import { nodeMarkerPrefix } from "../backends/first-marker.ts";
import type { NodeContext } from "./components.ts";

/** The content is for operators who come across the object; no program reads it. */
const NODE_MARKER_BYTES = utf8Encoder.encode("A PicoMQ node of this id has used this store.\n");

interface SharedStoreDeps extends Pick<NodeContext, "clock" | "log" | "store" | "stopping"> {
  readonly settings: Pick<NodeContext["settings"], "clusterId" | "nodeId" | "acceptsMissing" | "isWalPrivate">;
  readonly sql: Pick<NodeContext["sql"], "checkWrites" | "readHeartbeats">;
  readonly wal: ListedWal;
  readonly metadata: Pick<NodeContext["metadata"], "view">;
}

export function nodeMarkerKey(clusterId: string, nodeId: number): string {
  return `${nodeMarkerPrefix(clusterId)}${nodeId}`;
}

/** Stores this node's markers unless they exist, so that a node can restart on a full store. Store errors are rethrown. */
export async function writeNodeMarkers(deps: SharedStoreDeps): Promise<void> {
  const key = nodeMarkerKey(deps.settings.clusterId, deps.settings.nodeId);
  for (const store of new Set([deps.store, walBucketOf(deps) ?? deps.store])) {
    if ((await store.size(key)) === null) await store.create(key, NODE_MARKER_BYTES);
  }
}

/**
 * Throws `settings` if a store lacks the marker of an unended peer. Store errors are rethrown. With `acceptsMissing`, the operator
 * confirms that the store is the right one and the marker is created, unless that peer is still running.
 */
export async function assertStoresShared(deps: SharedStoreDeps): Promise<void> {
  const { store, wal, settings, metadata } = deps;
  const walBucket = walBucketOf(deps);
  const others = [...metadata.view.unendedRegistrations()].filter(({ name }) => name.nodeId !== settings.nodeId);
  for (const other of others) {
    await assertNodeMarker(deps, other, store, "--storage");
    // This node never takes over a WAL at a different location.
    if (walBucket !== null && hasWalLocation(other, wal)) await assertNodeMarker(deps, other, walBucket, "--wal");
  }
}

/** Returns the WAL's bucket, or null if the WAL has no bucket separate from the object store. */
function walBucketOf({ store, wal, settings }: SharedStoreDeps): ObjectStore | null {
  return wal instanceof ObjectWal && wal.objects !== store && settings.isWalPrivate !== true ? wal.objects : null;
}

async function assertNodeMarker(deps: SharedStoreDeps, other: RegistrationEntry, store: ObjectStore, flag: string): Promise<void> {
  const { settings, log } = deps;
  const { nodeId } = other.name;
  const key = nodeMarkerKey(settings.clusterId, nodeId);
  if ((await store.size(key)) !== null) return;
  const problem = `${store.description} is not the store that node ${nodeId} uses: it lacks ${key}`;
  if (settings.acceptsMissing !== true || (await isRunning(other, deps))) {
    throw new PicoError(
      "settings",
      `${problem}. All nodes of one database need the same ${flag} and --cluster-id, and the address must resolve to the same store from every host. If node ${nodeId} is down and this is a copy of its store, or its store is permanently lost, start once with --accept-missing`,
      { flag, isStartup: true },
    );
  }
  log.warn(`${problem}; continuing because of --accept-missing`);
  await store.create(key, NODE_MARKER_BYTES);
}

/** Takes up to the peer's failover timeout. */
async function isRunning(other: RegistrationEntry, { sql, clock, log, stopping: signal }: SharedStoreDeps): Promise<boolean> {
  if (other.state !== "live") return false;
  try {
    await awaitHeartbeatStall(other, { sql, clock, log, signal });
    return false;
  } catch (error) {
    if (isPicoError(error, "locked")) return true;
    throw error;
  }
}
