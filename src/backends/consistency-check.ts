/**
 * Proof, before a node changes anything, that its database and its stores belong together.
 *
 * An emptied, restored or mistaken database knows neither the records that were acknowledged since nor their
 * streams: it would answer for them that they never were, and use their numbers again (FAULTS L2, D1).
 * Registering comes before the first byte of a WAL, and preparing comes before a data object. So a
 * registration that has left a WAL is known, and an empty database has no objects beside it.
 *
 * The markers in the store say how far the log once was, and under which row id (`engine/gc/markers.ts`).
 * Whatever was deleted was deleted behind a marker, and a node whose database loses commands leaves one. So a log that lacks what
 * the marker names is not started on; or on an operator's word (`lost-history.ts`).
 *
 * An emptied or mistaken store is as bad: a WAL without segments looks like one whose writer died before its
 * first, so the records in the real one would be given up without a word, and new data would go beside the old.
 * A life on local disk keeps files in its WAL from before its first entry until its end, and a live object stays.
 * A WAL elsewhere leaves nothing before its first entry; but its registration says where it is. So a life that has
 * not ended is given up only from the place that it names, or from one that has something of it; or on an operator's word.
 *
 * A bucket is copied, replicated and set back by itself. Where it is older than the database it lacks the newest data
 * objects: the start then waits for them, since whoever copies or replicates may still bring them. On a machine's own disk
 * a missing file is damage, and costs its own range alone.
 */
import { findLostMarkers } from "../engine/gc/lost-markers.ts";
import { highestMarker, listMarkers, markerKey } from "../engine/gc/markers.ts";
import type { WalStore } from "../engine/wal/wal-store.ts";
import { PicoError } from "../lib/errors.ts";
import { formatRegistration, type RegistrationName, sameRegistration } from "../lib/identity/registration.ts";
import { isSameWal } from "../lib/identity/wal-identity.ts";
import type { Metadata } from "../metadata/log/metadata.ts";
import { type ObjectEntry, objectKey, type RegistrationEntry } from "../metadata/state/entries.ts";
import type { View } from "../metadata/state/view.ts";
import type { ObjectStore } from "../storage/object-store.ts";
import { STORED_TRACES } from "./cluster-artifacts.ts";

/** Newest data objects that a start looks for in its bucket. */
export const WITNESS_OBJECTS = 8;

export interface StoresOfCluster {
  readonly metadata: Metadata;
  readonly wal: WalStore;
  readonly store: ObjectStore;
  readonly clusterId: string;
  /** Of the database, 32 hex digits. */
  readonly clusterIdentity: string;
  /** Whose WAL is meant to be here. */
  readonly nodeId: number;
  /** The last segment of a life's WAL that was durable when it sent its last heartbeat; 0 where that is not known. */
  readonly toldNumber: (name: RegistrationName) => Promise<number>;
  /** Rejects with `locked` where the life goes on: then it is not its WAL that is missing, but a node id given twice. */
  readonly assertDead: (entry: RegistrationEntry) => Promise<unknown>;
  /** An operator gives up what is not here: of a former life's WAL, of the newest data objects, or of the command log. @default false */
  readonly acceptsMissing?: boolean;
}

/**
 * Resolves with the commands that the database lacks and an operator gives up, in words; null: it lacks none. Throws `corrupt`, naming
 * what the one knows and the other does not; `unavailable` while the bucket lacks the newest data objects; and as the stores do.
 * Writes nothing.
 */
export async function assertDatabaseFitsStores(cluster: StoresOfCluster): Promise<string | null> {
  const { metadata, wal, store, clusterId } = cluster;
  let lostHistory = await findGivenUpHistory(cluster);
  // Listed first: what another node registers meanwhile is then known below.
  const registrations = await wal.registrations();
  const object = await STORED_TRACES.dataObject(cluster);
  await metadata.catchUp();
  const { view } = metadata;
  const unknown = registrations.find(({ nodeId, nodeEpoch }) => nodeEpoch > (view.node(nodeId)?.lastEpoch ?? -1));
  if (unknown !== undefined && lostHistory === null) {
    // Where each node has a WAL of its own, nobody but this one can tell.
    lostHistory = `the registration ${formatRegistration(unknown)}, whose WAL is in ${wal.description}`;
    const isGivenUp = cluster.acceptsMissing === true && view.appliedIndex > 0;
    if (!isGivenUp) throw mismatch(`it does not know ${lostHistory}`, GIVE_UP);
  }
  if (view.appliedIndex === 0 && object !== null) throw mismatch(`it is empty, and ${object}`);
  if (cluster.acceptsMissing !== true) await assertWalIsHere(cluster, registrations);
  // Listed again: the first object of all may have come meanwhile.
  if (object === null && hasLiveObject(view) && (await STORED_TRACES.dataObject(cluster)) === null) {
    throw new PicoError(
      "corrupt",
      `the database knows data objects, and ${store.description} has none of cluster ${clusterId}; name the node's own with --data-dir, --storage and --cluster-id, or restore a backup`,
      { where: "the data objects" },
    );
  }
  if (wal.kind !== "local" && cluster.acceptsMissing !== true) await assertNewestObjects(cluster);
  return lostHistory;
}

async function assertNewestObjects({ metadata, store, clusterId }: StoresOfCluster): Promise<void> {
  const newest = newestObjects(metadata.view);
  const sizes = await Promise.all(newest.map((entry) => store.size(objectKey(clusterId, entry))));
  const absent = newest.filter((_, at) => sizes[at] === null);
  if (absent.length === 0) return;
  // One that was replaced meanwhile may be gone.
  await metadata.catchUp();
  const missing = absent.filter(({ objectId }) => metadata.view.object(objectId)?.state === "live");
  if (missing.length === 0) return;
  const keys = missing.map((entry) => objectKey(clusterId, entry)).join(", ");
  throw new PicoError(
    "unavailable",
    `${store.description} is older than the database: of the ${newest.length} newest data objects it lacks ${keys}. Stop this node, copy the bucket again from where it is whole, and start it; if they are gone for good, start once with --accept-missing`,
    { retryAfterSeconds: 60 },
  );
}

/** The last to become live. */
function newestObjects(view: View): ObjectEntry[] {
  const newest: ObjectEntry[] = [];
  for (const entry of view.objects()) {
    if (entry.state !== "live") continue;
    const at = newest.findIndex((other) => (other.liveIndex ?? 0) < (entry.liveIndex ?? 0));
    newest.splice(at < 0 ? newest.length : at, 0, entry);
    if (newest.length > WITNESS_OBJECTS) newest.pop();
  }
  return newest;
}

async function assertWalIsHere(cluster: StoresOfCluster, present: readonly RegistrationName[]): Promise<void> {
  const { nodeId, wal, assertDead } = cluster;
  const { view } = cluster.metadata;
  const absent = wal.kind === "local" ? await walWithoutFiles(cluster, present) : null;
  const elsewhere = walElsewhere(view, nodeId, wal, present);
  const missing = absent ?? elsewhere;
  if (missing !== null) await assertDead(missing);
  if (absent !== null) throw missingWal(absent, wal.description, "; if they are gone for good, start once with --accept-missing");
  if (elsewhere !== null) throw otherWal(elsewhere, wal);
}

/** Nothing is deleted before a marker is stored, and nobody writes a marker above what was applied: the log must hold what it names. */
async function findGivenUpHistory(cluster: StoresOfCluster): Promise<string | null> {
  const { metadata, store, clusterId, clusterIdentity, acceptsMissing } = cluster;
  const marker = await highestMarker(store, clusterId);
  if (marker === null) return null;
  const tells = (index: number) => `${markerKey(clusterId, index)} in ${store.description}`;
  if (marker.clusterIdentity !== clusterIdentity)
    throw mismatch(`its identity is ${clusterIdentity}, and ${tells(marker.index)} is of database ${marker.clusterIdentity}`);
  await metadata.catchUp();
  // A node that has not seen the loss may have gone on, and have left a higher one.
  const [found] = await findLostMarkers(cluster, await listMarkers(store, clusterId));
  if (found === undefined) return null;
  if (acceptsMissing === true) return found.lost;
  throw mismatch(`its command log lacks ${found.lost}, of which ${tells(found.index)} tells`, GIVE_UP);
}

/**
 * A life of the node that has not ended, whose WAL was another one than `wal`, and of which nothing is in `wal`:
 * from here it would look as if it had written nothing. One that was moved as a whole has something here.
 */
function walElsewhere(view: View, nodeId: number, wal: WalStore, present: readonly RegistrationName[]): RegistrationEntry | null {
  for (const entry of view.registrations()) {
    const { name, state } = entry;
    if (name.nodeId !== nodeId || state === "ended" || present.some((other) => sameRegistration(other, name))) continue;
    if (!namesPlace(entry, wal)) return entry;
  }
  return null;
}

/** Whether the life wrote its WAL here, by the name that this place has today. */
export function namesPlace({ wal: { kind, description } }: RegistrationEntry, wal: WalStore): boolean {
  return kind === wal.kind && isSameWal(description, wal.description);
}

/** A life of the node that has not ended, has surely written a WAL, and has nothing here. */
async function walWithoutFiles(cluster: StoresOfCluster, present: readonly RegistrationName[]): Promise<RegistrationEntry | null> {
  const { nodeId, toldNumber } = cluster;
  for (const entry of cluster.metadata.view.registrations()) {
    const { name, state } = entry;
    if (name.nodeId !== nodeId || state === "ended" || present.some((other) => sameRegistration(other, name))) continue;
    if (hasSurelyWritten(entry) || (await toldNumber(name)) > 0) return entry;
  }
  return null;
}

/**
 * A part of its WAL is uploaded. Before its first upload a life looks like one that died before the first file,
 * or that never had room for it: also such a one may own streams.
 */
export function hasSurelyWritten({ committedNumber }: RegistrationEntry): boolean {
  return committedNumber > 0;
}

function hasLiveObject(view: View): boolean {
  for (const { state } of view.objects()) if (state === "live") return true;
  return false;
}

/** For a life on local disk that has written, and of whose WAL there is no file at `place`. */
export function missingWal({ name, wal }: RegistrationEntry, place: string, remedy = ""): PicoError {
  const where = `WAL ${formatRegistration(name)}`;
  return new PicoError(
    "corrupt",
    `${where} may hold acknowledged records, and ${place} has nothing of it (it was written to ${wal.description}); name the node's own places with --data-dir, --storage and --wal, or restore a backup${remedy}`,
    { where },
  );
}

function otherWal({ name, wal }: RegistrationEntry, { description }: WalStore): PicoError {
  const where = `WAL ${formatRegistration(name)}`;
  return new PicoError(
    "corrupt",
    `${where} may hold acknowledged records: the last life of this node wrote it to ${wal.description} and was not ended, and ${description} has nothing of it. Start once with the former --wal and --storage and stop the node with SIGTERM; then change them. If that place is gone, or this one is a whole copy of it, start once with --accept-missing`,
    { where },
  );
}

const GIVE_UP = "; if that is gone for good, start each node once with --accept-missing, which gives up what the database lacks";

function mismatch(what: string, remedy = ""): PicoError {
  return new PicoError(
    "corrupt",
    `the database is older than what is stored, or another one: ${what}. Nothing was changed; restore the newest database, or name the right one with --meta-url and --cluster-id${remedy}`,
    { where: "the database" },
  );
}
