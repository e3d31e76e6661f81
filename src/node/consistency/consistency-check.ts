/**
 * Verifies that a node's database and stores belong together, before the node changes anything.
 *
 * An emptied, restored or wrong database lacks acknowledged records and their streams. It would report that they never existed, and
 * reuse their ids and offsets. `lost-commands.ts` finds that out. A node also prepares a data object before it creates one, so an empty
 * database must have no data objects.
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

import { formatRegistration, type RegistrationName, sameRegistration } from "../../domain/identity/registration.ts";
import { followMove, isSameWal, otherAddressOf } from "../../domain/identity/wal-identity.ts";
import { highestMarker, listMarkers, markerKey, markerPrefix, type StoreMarker, unmirroredScope } from "../../engine/gc/markers.ts";
import type { WalStore } from "../../engine/wal/wal-store.ts";
import type { SqlStore } from "../../io/sql/sql-store.ts";
import type { ObjectStore } from "../../io/storage/object-store.ts";
import { PicoError } from "../../lib/errors.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";
import { CLUSTER_ARTIFACTS } from "./cluster-artifacts.ts";
import { findStoreOfOriginal, findWalOfOriginal } from "./copy-marks.ts";
import { FIRST_MARKER_INDEX, storeTakenError } from "./first-marker.ts";
import { findLostCommands, type LostCommands } from "./lost-commands.ts";
import { findMissingObjects, missingObjectsObstacle, waitForObjectsError } from "./missing-objects.ts";
import { describeRefusal, type Obstacle } from "./obstacles.ts";

/** What the checks use of a WAL. None of it needs the WAL's lock. */
export type ListedWal = Pick<WalStore, "kind" | "description" | "registrations" | "copyMarks">;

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
  /** Whether the markers in `unmirroredScope` apply, as they do to Postgres with a mirror. @default false */
  readonly hasUnmirroredMarkers?: boolean;
  /** A WAL that was written at this database address is now in `wal`. @default none */
  readonly databaseMovedFrom?: string | undefined;
}

const OLDER_DATABASE = "the database is older than the stored data, or belongs to another cluster";
const DATABASE_REMEDY = "restore the newest database, or select the right one with --meta-url and --cluster-id";

/**
 * Returns what a start passes only with `--accept-missing`. Throws `corrupt` for what that flag does not pass, such as the database of
 * another cluster. Store errors are rethrown. Writes nothing.
 */
export async function findStoreObstacles(cluster: ConsistencyCheckDeps): Promise<Obstacle[]> {
  const { metadata, store, wal, clusterId, clusterIdentity } = cluster;
  const marker = await highestMarker(store, clusterId);
  if (marker !== null && marker.clusterIdentity !== clusterIdentity) throw otherDatabase(cluster, marker);
  // List before catching up, so that the view includes any node that registers in the meantime.
  const markerIndexes = marker === null ? [] : await listMarkers(store, clusterId);
  const writers = await wal.registrations(registrationsToSkip(cluster));
  const object = await CLUSTER_ARTIFACTS.dataObject(cluster);
  await metadata.catchUp();
  const { view } = metadata;
  const lost = (await findLostCommands(cluster, { markerIndexes, writers })) ?? (await findLostUnmirrored(cluster));
  if (view.appliedIndex === 0 && lost !== null) throw mismatch(lost.problem);
  if (view.appliedIndex === 0 && object !== null) throw mismatch(`it is empty, and ${object}`);
  // List again: the cluster's first object may have been created in the meantime.
  const isStoreEmpty = object === null && hasLiveObject(view) && (await CLUSTER_ARTIFACTS.dataObject(cluster)) === null;
  // A store without any data object is most likely the wrong one, so the loss can be accepted only if it has this database's marker.
  if (isStoreEmpty && marker === null) {
    const { message, remedy } = emptyStore(cluster);
    throw new PicoError("corrupt", `${message}; ${remedy}`, { where: "the data objects" });
  }
  return [
    // These come first, because they explain the lost commands.
    ...(await findStoreOfOriginal(cluster, marker)),
    ...(lost === null ? [] : [...findWalOfOriginal(wal, view, writers), lostCommands(lost.problem)]),
    ...(await findMissingWals(cluster, writers)),
    ...(await findLostObjects(cluster, isStoreEmpty)),
  ];
}

async function findLostUnmirrored(cluster: ConsistencyCheckDeps): Promise<LostCommands | null> {
  if (cluster.hasUnmirroredMarkers !== true) return null;
  const clusterId = unmirroredScope(cluster.clusterId);
  return findLostCommands({ ...cluster, clusterId }, { markerIndexes: await listMarkers(cluster.store, clusterId), writers: [] });
}

/** There must be at least one obstacle. The error is `unavailable` if a copy or a replication may still remove them all. */
export function startRefusal(obstacles: readonly Obstacle[]): PicoError {
  const message = `${describeRefusal(obstacles, "--accept-missing")}. Nothing was changed. If there is no other way, start once with --accept-missing`;
  const lasting = obstacles.find(({ kind }) => kind !== "late_objects");
  if (lasting === undefined) return waitForObjectsError(message);
  if (lasting.flag !== undefined) return new PicoError("settings", message, { flag: lasting.flag, isStartup: true });
  return new PicoError("corrupt", message, { where: "the stored data" });
}

/** Returns the latest registration of each node, unless `walsElsewhere` needs to know whether one of the known WALs is here. */
function registrationsToSkip(cluster: ConsistencyCheckDeps): RegistrationName[] {
  const { view } = cluster.metadata;
  if (ownWalsNotIn(cluster, []).some((entry) => isElsewhere(cluster, entry))) return [];
  return [...view.registrations()].map(({ name }) => name).filter((name) => name.nodeEpoch === view.node(name.nodeId)?.lastEpoch);
}

function lostCommands(problem: string): Obstacle {
  return {
    kind: "lost_commands",
    message: `${OLDER_DATABASE}: ${problem}`,
    remedy: DATABASE_REMEDY,
    consequence:
      "which each node needs once, those commands are lost, with the streams that they created and the uploads that they recorded",
  };
}

async function findLostObjects(cluster: ConsistencyCheckDeps, isStoreEmpty: boolean): Promise<Obstacle[]> {
  if (!isStoreEmpty && cluster.wal.kind === "local") return [];
  const missing = await findMissingObjects(cluster);
  if (missing.length === 0) return [];
  return [isStoreEmpty ? emptyStore(cluster) : missingObjectsObstacle(cluster.store, missing)];
}

function emptyStore({ store, clusterId }: ConsistencyCheckDeps): Obstacle {
  return {
    kind: "lost_object",
    message: `the database references data objects, but ${store.description} has none for cluster ${clusterId}`,
    remedy: "check --data-dir, --storage and --cluster-id, or restore a backup",
    consequence: "the node starts without any of the records that were uploaded",
  };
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
 * Finds the unended registrations of the node that have nothing in `wal`, although they are known to have written a local WAL, or wrote
 * to another location. From here they would appear to have written nothing. A WAL that was moved as a whole has its segments here.
 */
async function findMissingWals(cluster: ConsistencyCheckDeps, present: readonly RegistrationName[]): Promise<Obstacle[]> {
  const { wal, lastReportedSegment, assertDead } = cluster;
  const obstacles: Obstacle[] = [];
  for (const entry of ownWalsNotIn(cluster, present)) {
    const lacksFiles = wal.kind === "local" && (hasUploaded(entry) || (await lastReportedSegment(entry.name)) > 0);
    if (!lacksFiles && !isElsewhere(cluster, entry)) continue;
    await assertDead(entry);
    obstacles.push(lacksFiles ? missingWal(entry, wal.description) : walLocationChanged(entry, wal));
  }
  return obstacles;
}

function ownWalsNotIn({ metadata, nodeId }: ConsistencyCheckDeps, present: readonly RegistrationName[]): RegistrationEntry[] {
  const own = [...metadata.view.registrations()].filter(({ name, state }) => name.nodeId === nodeId && state !== "ended");
  return own.filter(({ name }) => !present.some((other) => sameRegistration(other, name)));
}

function isElsewhere(
  { wal, databaseMovedFrom }: Pick<ConsistencyCheckDeps, "wal" | "databaseMovedFrom">,
  entry: RegistrationEntry,
): boolean {
  return !hasWalLocation(followMove(entry, wal.description, databaseMovedFrom), wal);
}

/** Returns true if the registration recorded the current location of `wal` as its WAL location. */
export function hasWalLocation({ wal: { kind, description } }: RegistrationEntry, wal: ListedWal): boolean {
  return kind === wal.kind && isSameWal(description, wal.description);
}

/**
 * Whether a node with `wal` can recover another node's fenced registration at startup. A location other than the recorded one must contain
 * part of that WAL. A copy of a bucket has its segments, and `pico restore --force` leaves a tombstone for a WAL that it gives up.
 */
export async function canRecoverFrom(wal: ListedWal, entry: RegistrationEntry, databaseMovedFrom: string | undefined): Promise<boolean> {
  if (wal.kind === "local" || entry.wal.kind === "local") return false;
  if (!isElsewhere({ wal, databaseMovedFrom }, entry)) return true;
  return (await wal.registrations()).some((name) => sameRegistration(name, entry.name));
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

/** For a registration that wrote a local WAL of which no file exists at `location`. */
export function missingWal({ name, wal }: RegistrationEntry, location: string): Obstacle {
  return {
    kind: "lost_wal",
    message: `WAL ${formatRegistration(name)} may hold acknowledged records, but it is missing from ${location} (it was written to ${wal.description})`,
    remedy: "check --data-dir, --storage and --wal, or restore a backup",
    consequence: "the records that it had not uploaded are lost",
  };
}

function walLocationChanged({ name, wal }: RegistrationEntry, { description }: ListedWal): Obstacle {
  const previous = otherAddressOf(wal.description, description);
  const ifMoved = previous === null ? "" : `. If the database of --wal meta has only moved, add --database-moved-from '${previous}'`;
  return {
    kind: "lost_wal",
    message: `WAL ${formatRegistration(name)} may hold acknowledged records, but it is missing from ${description}: the previous incarnation of this node wrote it to ${wal.description} and did not shut down cleanly`,
    remedy: `start once with the previous --wal and --storage and stop the node with SIGTERM; then change them${ifMoved}`,
    consequence: "the records that it had not uploaded are lost, unless this location is a complete copy of that one",
  };
}

function mismatch(problem: string, remedy = ""): PicoError {
  return new PicoError("corrupt", `${OLDER_DATABASE}: ${problem}. Nothing was changed; ${DATABASE_REMEDY}${remedy}`, {
    where: "the database",
  });
}
