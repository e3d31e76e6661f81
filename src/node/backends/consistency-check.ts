/**
 * Verifies that a node's database and stores belong together, before the node changes anything.
 *
 * An emptied, restored or wrong database lacks acknowledged records and their streams. It would report that they never existed, and
 * reuse their ids and offsets. A node registers before it writes to a WAL, and prepares a data object before it creates one. So the
 * database must know every registration that has a WAL, and an empty database must have no data objects.
 *
 * Markers in the store record an index that the command log once reached, with its row id (`engine/gc/markers.ts`). A marker is
 * written at the first start (`first-marker.ts`), before any delete, and by a node that sees its database lose commands. A node
 * refuses to start on a log that lacks a marked row, unless `--accept-missing` is given (`node/core/lost-history.ts`).
 *
 * An emptied or wrong store is just as dangerous. A WAL without segments looks like one whose writer died before its first write,
 * so the records in the real WAL would be silently abandoned and new data would go to a different store than the old. A local WAL
 * has files from before its first entry until its registration ends, and a live data object is never deleted. A remote WAL has
 * nothing before its first entry, but its registration records its location. So an unended registration is recovered only from the
 * recorded location, from a location that contains part of its WAL, or with `--accept-missing`.
 *
 * A bucket can be copied, replicated or rolled back independently of the database. If it is older than the database, it lacks the
 * newest data objects. Startup then waits, because the copy or the replication may still deliver them. On a local disk a missing
 * file is corruption, which affects only the records in that file.
 */
import { findLostMarkers } from "../../engine/gc/lost-markers.ts";
import { highestMarker, listMarkers, markerKey, markerPrefix, type StoreMarker } from "../../engine/gc/markers.ts";
import type { WalStore } from "../../engine/wal/wal-store.ts";
import type { SqlStore } from "../../io/sql/sql-store.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatRegistration, type RegistrationName, sameRegistration } from "../../lib/identity/registration.ts";
import { followMove, isSameWal, otherAddressOf } from "../../lib/identity/wal-identity.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import { CLUSTER_ARTIFACTS } from "./cluster-artifacts.ts";
import { FIRST_MARKER_INDEX, storeTakenError } from "./first-marker.ts";
import { findMissingObjects, missingObjectsError } from "./missing-objects.ts";
import { assertNotStoreOfOriginal } from "./restored-database.ts";

/** What the checks use of a WAL. None of it needs the WAL's lock. */
export type ListedWal = Pick<WalStore, "kind" | "description" | "registrations">;

export interface ConsistencyCheckDeps {
  readonly metadata: Pick<Metadata, "view" | "catchUp" | "rowIdAt">;
  readonly sql: Pick<SqlStore, "readLog">;
  readonly wal: ListedWal;
  readonly store: ObjectStore;
  readonly clusterId: string;
  /** The identity of the database, 32 hex digits. */
  readonly clusterIdentity: string;
  /** The node whose WAL is expected in `wal`, or null if none is. */
  readonly nodeId: number | null;
  /** Returns the last durable WAL segment that a registration reported in a heartbeat, or 0 if unknown. */
  readonly lastReportedSegment: (name: RegistrationName) => Promise<number>;
  /** Rejects with `locked` if the registration's process is still running: the problem is then a duplicate node id, not a missing WAL. */
  readonly assertDead: (entry: RegistrationEntry) => Promise<unknown>;
  /** Accept the loss of a previous incarnation's WAL, the newest data objects or part of the command log. @default false */
  readonly acceptsMissing?: boolean;
  /** A WAL that was written at this database address is now in `wal`. @default none */
  readonly databaseMovedFrom?: string | undefined;
}

/**
 * Returns a description of the missing commands whose loss the operator has accepted, or null if none are missing. Throws `corrupt`
 * if the database and the stores disagree, and `unavailable` while the bucket lacks the newest data objects. Store errors are
 * rethrown. Writes nothing.
 */
export async function assertDatabaseFitsStores(cluster: ConsistencyCheckDeps): Promise<string | null> {
  const { metadata, wal } = cluster;
  let lostHistory = await checkMarkers(cluster);
  // List before catching up, so that the view includes any node that registers in the meantime.
  const registrations = await wal.registrations(registrationsToSkip(cluster));
  const object = await CLUSTER_ARTIFACTS.dataObject(cluster);
  await metadata.catchUp();
  const { view } = metadata;
  const unknown = registrations.find(({ nodeId, nodeEpoch }) => nodeEpoch > (view.node(nodeId)?.lastEpoch ?? -1));
  if (unknown !== undefined && lostHistory === null) {
    // If each node has its own WAL store, only this node can detect the loss.
    lostHistory = `the registration ${formatRegistration(unknown)}, whose WAL is in ${wal.description}`;
    const isLossAccepted = cluster.acceptsMissing === true && view.appliedIndex > 0;
    if (!isLossAccepted) throw mismatch(`it does not know ${lostHistory}`, ACCEPT_LOSS_REMEDY);
  }
  if (view.appliedIndex === 0 && object !== null) throw mismatch(`it is empty, and ${object}`);
  if (cluster.acceptsMissing !== true) await assertWalPresent(cluster, registrations);
  // List again: the cluster's first object may have been created in the meantime.
  if (object === null && hasLiveObject(view) && (await CLUSTER_ARTIFACTS.dataObject(cluster)) === null) {
    await assertEmptyStoreAccepted(cluster);
  }
  if (wal.kind !== "local" && cluster.acceptsMissing !== true) await assertNewestObjects(cluster);
  return lostHistory;
}

/** Returns the latest registration of each node, unless `walElsewhere` needs to know whether one of the known WALs is here. */
function registrationsToSkip(cluster: ConsistencyCheckDeps): RegistrationName[] {
  const { view } = cluster.metadata;
  if (walElsewhere(cluster, []) !== null) return [];
  return [...view.registrations()].map(({ name }) => name).filter((name) => name.nodeEpoch === view.node(name.nodeId)?.lastEpoch);
}

/** A store without any data object is most likely the wrong one, so the loss can be accepted only if it has this database's marker. */
async function assertEmptyStoreAccepted(cluster: ConsistencyCheckDeps): Promise<void> {
  const { store, clusterId, acceptsMissing } = cluster;
  const isOwnStore = (await highestMarker(store, clusterId)) !== null;
  if (isOwnStore && (acceptsMissing === true || (await findMissingObjects(cluster)).length === 0)) return;
  const remedy = isOwnStore ? "; if the objects are permanently lost, start once with --accept-missing" : "";
  throw new PicoError(
    "corrupt",
    `the database references data objects, but ${store.description} has none for cluster ${clusterId}; check --data-dir, --storage and --cluster-id, or restore a backup${remedy}`,
    { where: "the data objects" },
  );
}

async function assertNewestObjects(cluster: ConsistencyCheckDeps): Promise<void> {
  const missing = await findMissingObjects(cluster);
  if (missing.length > 0) throw missingObjectsError(cluster.store, missing);
}

async function assertWalPresent(cluster: ConsistencyCheckDeps, present: readonly RegistrationName[]): Promise<void> {
  const { wal, assertDead } = cluster;
  const absent = wal.kind === "local" ? await walWithoutFiles(cluster, present) : null;
  const elsewhere = walElsewhere(cluster, present);
  const missing = absent ?? elsewhere;
  if (missing !== null) await assertDead(missing);
  if (absent !== null) throw missingWal(absent, wal.description, "; if the records are permanently lost, start once with --accept-missing");
  if (elsewhere !== null) throw walLocationChanged(elsewhere, wal);
}

/**
 * Checks that the log contains every marked row: a marker is stored before any delete, and only for an applied command. Returns a
 * description of the lost commands if the operator accepts the loss, or null if none are lost.
 */
async function checkMarkers(cluster: ConsistencyCheckDeps): Promise<string | null> {
  const { metadata, store, clusterId, clusterIdentity, acceptsMissing } = cluster;
  const marker = await highestMarker(store, clusterId);
  if (marker === null) return null;
  const describeMarker = (index: number) => `${markerKey(clusterId, index)} in ${store.description}`;
  if (marker.clusterIdentity !== clusterIdentity) throw otherDatabase(cluster, marker);
  await metadata.catchUp();
  // Check every marker: a node that did not notice the loss may have continued and written a higher one.
  const [found] = await findLostMarkers(cluster, await listMarkers(store, clusterId));
  if (found === undefined) {
    if (acceptsMissing !== true) await assertNotStoreOfOriginal(cluster, marker);
    return null;
  }
  if (acceptsMissing === true) return found.lost;
  throw mismatch(`its command log lacks ${found.lost}, recorded by ${describeMarker(found.index)}`, ACCEPT_LOSS_REMEDY);
}

/**
 * `--accept-missing` does not override this. It is meant for an older state of the same database, and would replay the other
 * cluster's WAL into this one's streams.
 */
function otherDatabase(cluster: ConsistencyCheckDeps, marker: StoreMarker): PicoError {
  if (marker.index === FIRST_MARKER_INDEX) return storeTakenError(cluster, marker);
  const { metadata, store, wal, clusterId, clusterIdentity } = cluster;
  const otherWal = wal.kind === "object" ? ` and any WAL that they wrote to ${wal.description}` : "";
  const remedy = `. If this database is certainly the right one, and nodes with the other used the store by mistake, stop them, and delete everything below ${markerPrefix(clusterId)} in the store${otherWal}; their records are then lost`;
  return mismatch(
    `its identity is ${clusterIdentity}, but ${markerKey(clusterId, marker.index)} in ${store.description} belongs to database ${marker.clusterIdentity}`,
    metadata.view.appliedIndex > 0 ? remedy : "",
  );
}

/**
 * Finds an unended registration of the node that wrote its WAL to another location and has nothing in `wal`. From here it would
 * appear to have written nothing. A WAL that was moved as a whole is not reported, because its segments are here.
 */
function walElsewhere(cluster: ConsistencyCheckDeps, present: readonly RegistrationName[]): RegistrationEntry | null {
  const { metadata, nodeId, wal, databaseMovedFrom } = cluster;
  for (const entry of metadata.view.registrations()) {
    const { name, state } = entry;
    if (name.nodeId !== nodeId || state === "ended" || present.some((other) => sameRegistration(other, name))) continue;
    if (!hasWalLocation(followMove(entry, wal.description, databaseMovedFrom), wal)) return entry;
  }
  return null;
}

/** Returns true if the registration recorded the current location of `wal` as its WAL location. */
export function hasWalLocation({ wal: { kind, description } }: RegistrationEntry, wal: ListedWal): boolean {
  return kind === wal.kind && isSameWal(description, wal.description);
}

/** Finds an unended registration of the node that is known to have written a WAL, but has no files here. */
async function walWithoutFiles(cluster: ConsistencyCheckDeps, present: readonly RegistrationName[]): Promise<RegistrationEntry | null> {
  const { nodeId, lastReportedSegment } = cluster;
  for (const entry of cluster.metadata.view.registrations()) {
    const { name, state } = entry;
    if (name.nodeId !== nodeId || state === "ended" || present.some((other) => sameRegistration(other, name))) continue;
    if (hasUploaded(entry) || (await lastReportedSegment(name)) > 0) return entry;
  }
  return null;
}

/**
 * Returns true if part of the registration's WAL has been uploaded. Before its first upload, a registration looks like one that
 * died before creating its first file or never had disk space for it. Even such a registration can own streams.
 */
export function hasUploaded({ committedNumber }: RegistrationEntry): boolean {
  return committedNumber > 0;
}

function hasLiveObject(view: View): boolean {
  for (const { state } of view.objects()) if (state === "live") return true;
  return false;
}

/** The error for a registration that wrote a local WAL of which no file exists at `location`. */
export function missingWal(entry: RegistrationEntry, location: string, remedy = ""): PicoError {
  const message = `${describeMissingWal(entry, location)}; check --data-dir, --storage and --wal, or restore a backup${remedy}`;
  return new PicoError("corrupt", message, { where: `WAL ${formatRegistration(entry.name)}` });
}

export function describeMissingWal({ name, wal }: RegistrationEntry, location: string): string {
  return `WAL ${formatRegistration(name)} may hold acknowledged records, but it is missing from ${location} (it was written to ${wal.description})`;
}

function walLocationChanged({ name, wal }: RegistrationEntry, { description }: ListedWal): PicoError {
  const where = `WAL ${formatRegistration(name)}`;
  const previous = otherAddressOf(wal.description, description);
  const ifMoved = previous === null ? "" : ` If the database of --wal meta has only moved, add --database-moved-from '${previous}'.`;
  return new PicoError(
    "corrupt",
    `${where} may hold acknowledged records, but it is missing from ${description}: the previous incarnation of this node wrote it to ${wal.description} and did not shut down cleanly. Start once with the previous --wal and --storage and stop the node with SIGTERM; then change them.${ifMoved} If that location is gone, or this one is a complete copy of it, start once with --accept-missing`,
    { where },
  );
}

const ACCEPT_LOSS_REMEDY = "; if that database is permanently lost, start each node once with --accept-missing to accept the loss";

function mismatch(what: string, remedy = ""): PicoError {
  return new PicoError(
    "corrupt",
    `the database is older than the stored data, or belongs to another cluster: ${what}. Nothing was changed; restore the newest database, or select the right one with --meta-url and --cluster-id${remedy}`,
    { where: "the database" },
  );
}
