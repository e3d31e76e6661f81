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
import { hasWalLocation, type ListedWal, startRefusal } from "../consistency/consistency-check.ts";
import { nodeMarkerPrefix } from "../consistency/first-marker.ts";
import type { Obstacle } from "../consistency/obstacles.ts";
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

/** Returns an obstacle for each store that lacks the marker of an unended peer. Store errors are rethrown. Writes nothing. */
export async function findUnsharedStores(deps: SharedStoreDeps): Promise<Obstacle[]> {
  return (await findMissingMarkers(deps)).map(obstacleOf);
}

/** With `acceptsMissing`, the operator confirms that the store is the right one. Without it, this throws `settings` for a missing marker. */
export async function assertStoresShared(deps: SharedStoreDeps): Promise<void> {
  if (deps.settings.acceptsMissing === true) return acceptUnsharedStores(deps);
  const obstacles = await findUnsharedStores(deps);
  if (obstacles.length > 0) throw startRefusal(obstacles);
}

/** Creates the missing markers. Throws `settings` if their node is still running. */
export async function acceptUnsharedStores(deps: SharedStoreDeps): Promise<void> {
  for (const missing of await findMissingMarkers(deps)) {
    const { message, remedy } = obstacleOf(missing);
    if (await isRunning(missing.other, deps)) {
      throw new PicoError("settings", `${message}, and that node is running; ${remedy}`, { flag: missing.flag, isStartup: true });
    }
    await missing.store.create(missing.key, NODE_MARKER_BYTES);
  }
}

interface MissingMarker {
  readonly other: RegistrationEntry;
  readonly store: ObjectStore;
  readonly key: string;
  readonly flag: string;
}

async function findMissingMarkers(deps: SharedStoreDeps): Promise<MissingMarker[]> {
  const { wal, settings, metadata } = deps;
  const walBucket = walBucketOf(deps);
  const missing: MissingMarker[] = [];
  const check = async (other: RegistrationEntry, store: ObjectStore, flag: string): Promise<void> => {
    const key = nodeMarkerKey(settings.clusterId, other.name.nodeId);
    if ((await store.size(key)) === null) missing.push({ other, store, key, flag });
  };
  for (const other of [...metadata.view.unendedRegistrations()].filter(({ name }) => name.nodeId !== settings.nodeId)) {
    await check(other, deps.store, "--storage");
    // This node never takes over a WAL at a different location.
    if (walBucket !== null && hasWalLocation(other, wal)) await check(other, walBucket, "--wal");
  }
  return missing;
}

function obstacleOf({ other: { name }, store, key, flag }: MissingMarker): Obstacle {
  return {
    kind: "other_store",
    message: `${store.description} is not the store that node ${name.nodeId} uses: it lacks ${key}`,
    remedy: `all nodes of one database need the same ${flag} and --cluster-id, and the address must resolve to the same store from every host`,
    consequence: `it counts as that node's store, which is right if node ${name.nodeId} is down, and its store was copied here or is lost`,
    flag,
  };
}

/** Returns the WAL's bucket, or null if the WAL has no bucket separate from the object store. */
function walBucketOf({ store, wal, settings }: SharedStoreDeps): ObjectStore | null {
  return wal instanceof ObjectWal && wal.objects !== store && settings.isWalPrivate !== true ? wal.objects : null;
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
