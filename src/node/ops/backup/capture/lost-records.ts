/**
 * Finds the losses that keep a node from starting without `--accept-missing`, other than missing objects: a WAL that lacks durable
 * segments, and a database that lacks commands (`consistency/consistency-check.ts`).
 *
 * The evidence is read before the metadata and the WALs. A healthy cluster only moves forward, so they then cover all of it.
 */

import { formatRegistration, type RegistrationName, sameRegistration } from "../../../../domain/identity/registration.ts";
import { listMarkers } from "../../../../engine/gc/markers.ts";
import { describeSegment } from "../../../../engine/wal/segment-format.ts";
import { parseWalFileName } from "../../../../engine/wal/stores/local-file-format.ts";
import type { Heartbeat } from "../../../../io/sql/sql-store.ts";
import { listDirectory } from "../../../../io/storage/file/path-info.ts";
import { PicoError } from "../../../../lib/errors.ts";
import { formatCount } from "../../../../lib/format-count.ts";
import { decodeLoad } from "../../../../metadata/membership/heartbeat-payload.ts";
import type { RegistrationEntry } from "../../../../metadata/state/entries.ts";
import { missingWal } from "../../../consistency/consistency-check.ts";
import { findLostCommands, type Witnesses } from "../../../consistency/lost-commands.ts";
import type { Obstacle } from "../../../consistency/obstacles.ts";
import { describeLostSegment, firstLostNumber } from "../../../consistency/wal-holes.ts";
import type { CopiedSegment, Loss } from "../core/archive-format.ts";
import type { CopyDeps } from "../core/setup.ts";
import { type LoadedDump, loadWal } from "./dump.ts";
import type { Source } from "./source.ts";

/** Acknowledged records or commands that the source lacks. The key stays the same for as long as the loss does. */
export interface LostRecords extends Obstacle, Pick<Loss, "key"> {}

/** How far the cluster has got, by other witnesses than its command log. */
export interface Evidence extends Witnesses {
  readonly heartbeats: readonly Heartbeat[];
}

/** The segments of each WAL up to its first loss. */
export interface CopiedWals {
  readonly segments: readonly CopiedSegment[];
  readonly losses: readonly LostRecords[];
}

export async function readEvidence(source: Source): Promise<Evidence> {
  return {
    heartbeats: await source.database.readHeartbeats(),
    markerIndexes: await listMarkers(source.objects, source.setup.clusterId),
    writers: await listWriters(source),
  };
}

async function listWriters({ setup: { wal }, remoteWal }: Source): Promise<readonly RegistrationName[]> {
  if (remoteWal !== null) return remoteWal.registrations();
  const fileNames = wal.kind === "local" ? await listDirectory(wal.directory) : [];
  return fileNames.flatMap((fileName) => parseWalFileName(fileName)?.registration ?? []);
}

/** Returns the last segment that the registration's heartbeat reports as durable, or 0. */
export function reportedNumberOf({ heartbeats }: Evidence, name: RegistrationName): number {
  const heartbeat = heartbeats.find(({ registration }) => sameRegistration(registration, name));
  return heartbeat === undefined ? 0 : (decodeLoad(heartbeat.load).durableNumber ?? 0);
}

/** A node that accepts the loss keeps the `laterCount` segments after it, but a copy does not. */
export function lostSegment(name: RegistrationName, number: number, message: string, laterCount: number): LostRecords {
  const lost = { kind: "lost_wal", key: segmentKey(name, number), message } as const;
  const remedy = `restore the segment, or start node ${name.nodeId} once with --accept-missing`;
  if (laterCount === 0) return { ...lost, remedy, consequence: "the copy lacks the records from there on" };
  const consequence = `the copy leaves out all later segments of that WAL (${formatCount(laterCount, "segment")}), so keep the original`;
  return { ...lost, remedy: `${remedy}, which keeps the later ones`, consequence };
}

/** A local WAL that has no files at `location`. `number` is the first segment that the copy needs. */
export function lostWal(entry: RegistrationEntry, number: number, location: string): LostRecords {
  const remedy = `check --data-dir, --storage and --wal, or, if it is lost, start node ${entry.name.nodeId} once with --accept-missing`;
  return { ...missingWal(entry, location), key: segmentKey(entry.name, number), remedy };
}

function segmentKey(name: RegistrationName, number: number): string {
  return `wal/${formatRegistration(name)}/${number}`;
}

/** Leaves out the segments after a lost one, which a restore could not replay. */
export async function cutAtLostSegments(
  deps: CopyDeps,
  copy: LoadedDump,
  evidence: Evidence,
  segments: readonly CopiedSegment[],
): Promise<CopiedWals> {
  const losses: LostRecords[] = [];
  let kept = segments;
  for (const entry of copy.metadata.view.unendedRegistrations()) {
    const { name, committedNumber } = entry;
    const number = firstLostNumber(await loadWal(deps, entry, segments, { allowsHoles: true }), entry, reportedNumberOf(evidence, name));
    if (number === null) continue;
    const where = describeSegment(name, number);
    const message = describeLostSegment(entry, number);
    // A recovery has uploaded beyond the loss, and a WAL cannot end before its uploads.
    if (number <= committedNumber) {
      throw new PicoError("corrupt", `${message}; let node ${name.nodeId} finish its recovery with --accept-missing`, { where });
    }
    const later = segments.filter((segment) => sameRegistration(segment.name, name) && segment.number > number);
    losses.push(lostSegment(name, number, message, later.length));
    kept = kept.filter((segment) => !sameRegistration(segment.name, name) || segment.number < number);
  }
  return { segments: kept, losses };
}

/** Returns the first sign that the database was rolled back, if there is one. */
export async function findRollback(source: Source, copy: LoadedDump, evidence: Evidence): Promise<LostRecords[]> {
  const { objects: store, database, setup, remoteWal } = source;
  const { view, clusterIdentity } = copy.metadata;
  // The live log may reach further back than the copy's, which starts at the snapshot.
  const metadata = { view, rowIdAt: (index: number) => database.rowIdAt(index), catchUp: () => copy.metadata.catchUp() };
  const wal = remoteWal ?? { description: setup.wal.kind === "local" ? setup.wal.directory : "" };
  const lost = await findLostCommands({ store, wal, clusterId: setup.clusterId, clusterIdentity, metadata }, evidence);
  if (lost === null) return [];
  return [
    {
      kind: "lost_commands",
      key: lost.key,
      message: `the database is older than the stored data: ${lost.problem}`,
      remedy: "restore the newest database, or start each node once with --accept-missing",
      consequence: "the copy lacks those commands, with the streams that they created and the uploads that they recorded",
    },
  ];
}
