/**
 * Proof that the nodes of one database share their stores. A name does not tell: `./data/objects` and `127.0.0.1:9000` are another
 * store on each host. Nodes with stores of their own would hand each other streams without their records, and take over WALs that
 * they never saw.
 *
 * Each node id leaves an entry, `<cluster>/node/<id>`, in its store of objects and in the bucket of its WAL. That it is there is all that
 * counts, and it stays for ever.
 *
 * Invariant: an entry is stored before its node registers, and a node looks for those of the others once it is registered itself.
 * Registrations are ordered, so that of two nodes that start at once the later one sees the earlier. Where each sees the other both are refused.
 */

import { namesPlace } from "../backends/consistency-check.ts";
import { ObjectWal } from "../engine/wal/stores/object.ts";
import { utf8Encoder } from "../lib/bytes.ts";
import { isPicoError, PicoError } from "../lib/errors.ts";
import { awaitStandstill } from "../metadata/membership/predecessor-monitor.ts";
import type { RegistrationEntry } from "../metadata/state/entries.ts";
import type { ObjectStore } from "../storage/object-store.ts";
import type { NodeUnits } from "./components.ts";

/** For whoever comes across one; no program reads it. */
const ENTRY_BYTES = utf8Encoder.encode("A PicoMQ node of this id has used this store.\n");

export function rosterKey(clusterId: string, nodeId: number): string {
  return `${clusterId}/node/${nodeId}`;
}

/** Stores this node's entries. Writes nothing where they are there, so that a node restarts beside a full store. Rejects as the stores do. */
export async function signRoster(units: NodeUnits): Promise<void> {
  const key = rosterKey(units.settings.clusterId, units.settings.nodeId);
  for (const store of new Set([units.store, walBucketOf(units) ?? units.store])) {
    if ((await store.size(key)) === null) await store.create(key, ENTRY_BYTES);
  }
}

/**
 * Throws `settings` where a store lacks the entry of another node that has not ended, and as the stores do. With `acceptsMissing` the
 * operator vouches for the store, and the entry is made; but not against a node that still runs elsewhere.
 */
export async function assertStoresShared(units: NodeUnits): Promise<void> {
  const { store, wal, settings, metadata } = units;
  const walBucket = walBucketOf(units);
  const others = [...metadata.view.unendedRegistrations()].filter(({ name }) => name.nodeId !== settings.nodeId);
  for (const other of others) {
    await assertEntry(units, other, store, "--storage");
    // A WAL under another name is nobody's to take over from here.
    if (walBucket !== null && namesPlace(other, wal)) await assertEntry(units, other, walBucket, "--wal");
  }
}

/** Null where the WAL is in no bucket beside the store of objects. */
function walBucketOf({ store, wal, settings }: NodeUnits): ObjectStore | null {
  return wal instanceof ObjectWal && wal.objects !== store && settings.isWalPrivate !== true ? wal.objects : null;
}

async function assertEntry(units: NodeUnits, other: RegistrationEntry, store: ObjectStore, flag: string): Promise<void> {
  const { settings, log } = units;
  const { nodeId } = other.name;
  const key = rosterKey(settings.clusterId, nodeId);
  if ((await store.size(key)) !== null) return;
  const lack = `${store.description} is not the store that node ${nodeId} uses: it lacks ${key}`;
  if (settings.acceptsMissing !== true || (await isRunning(other, units))) {
    throw new PicoError(
      "settings",
      `${lack}. All nodes of one database need the same ${flag} and --cluster-id, and the name must lead to one store from every host. If node ${nodeId} is down and this is a copy of its store, or that is gone for good, start once with --accept-missing`,
      { flag, isStartup: true },
    );
  }
  log.warn(`${lack}; --accept-missing takes it for that store`);
  await store.create(key, ENTRY_BYTES);
}

/** Takes up to the other's failover limit. */
async function isRunning(other: RegistrationEntry, { sql, clock, log, stopping: signal }: NodeUnits): Promise<boolean> {
  if (other.state !== "live") return false;
  try {
    await awaitStandstill(other, { sql, clock, log, signal });
    return false;
  } catch (error) {
    if (isPicoError(error, "locked")) return true;
    throw error;
  }
}
