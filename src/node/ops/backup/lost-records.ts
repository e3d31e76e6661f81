/**
 * Finds the losses that keep a node from starting without `--accept-missing`, other than missing objects: a WAL that lacks durable
 * segments, and a database that lacks commands (`backends/consistency-check.ts`).
 *
 * The evidence is read before the metadata and the WALs. A healthy cluster only moves forward, so they then cover all of it.
 */
import { findLostMarkers } from "../../../engine/gc/lost-markers.ts";
import { listMarkers, markerKey } from "../../../engine/gc/markers.ts";
import { describeSegment } from "../../../engine/wal/segment-format.ts";
import { parseWalFileName } from "../../../engine/wal/stores/local-file-format.ts";
import type { Heartbeat } from "../../../io/sql/sql-store.ts";
import { listDirectory } from "../../../io/storage/file/path-info.ts";
import { PicoError } from "../../../lib/errors.ts";
import { formatCount } from "../../../lib/format-count.ts";
import { formatRegistration, type RegistrationName, sameRegistration } from "../../../lib/identity/registration.ts";
import { decodeLoad } from "../../../metadata/membership/heartbeat-payload.ts";
import type { RegistrationEntry } from "../../../metadata/state/entries.ts";
import { describeMissingWal } from "../../backends/consistency-check.ts";
import type { CopiedSegment, Loss } from "./archive-format.ts";
import { type LoadedDump, loadWal } from "./dump.ts";
import { summarize } from "./report.ts";
import type { CopyDeps } from "./setup.ts";
import type { Source } from "./source.ts";

/** Acknowledged records or commands that the source lacks. The key stays the same for as long as the loss does. */
export interface LostRecords extends Pick<Loss, "key" | "message"> {
  /** What the operator can do instead of forcing the copy. */
  readonly remedy: string;
}

/** How far the cluster has got, by other witnesses than its command log. */
export interface Evidence {
  readonly heartbeats: readonly Heartbeat[];
  readonly markerIndexes: readonly number[];
  /** The registrations that have a WAL. */
  readonly writers: readonly RegistrationName[];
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
export function lostSegment(name: RegistrationName, number: number, problem: string, laterCount: number): LostRecords {
  const key = segmentKey(name, number);
  const remedy = `restore the segment, or start node ${name.nodeId} once with --accept-missing`;
  if (laterCount === 0) return { key, message: problem, remedy };
  const cost = `--force leaves out all later segments of that WAL (${formatCount(laterCount, "segment")}), so keep the original`;
  return { key, message: `${problem}. A copy with ${cost}`, remedy: `${remedy}, which keeps the later ones` };
}

/** A local WAL that has no files at `location`. `number` is the first segment that the copy needs. */
export function lostWal(entry: RegistrationEntry, number: number, location: string): LostRecords {
  const remedy = `check --data-dir, --storage and --wal, or, if it is lost, start node ${entry.name.nodeId} once with --accept-missing`;
  return { key: segmentKey(entry.name, number), message: describeMissingWal(entry, location), remedy };
}

function segmentKey(name: RegistrationName, number: number): string {
  return `wal/${formatRegistration(name)}/${number}`;
}

/** Explains why a copy was refused. Lost records are never abridged, because each has its own remedy and its own cost under `--force`. */
export function describeRefusal(lostRecords: readonly LostRecords[], otherProblems: readonly string[], otherRemedy: string): string {
  const problems = lostRecords.map(({ message, remedy }) => `${message}; ${remedy}`);
  if (otherProblems.length > 0) problems.push(`${summarize(otherProblems)}; ${otherRemedy}`);
  return `${problems.join(". Also, ")}. Then repeat the command. Or pass --force to accept an incomplete copy`;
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
    const { name, wal, committedNumber } = entry;
    const number = await findLostSegment(deps, entry, evidence, segments);
    if (number === null) continue;
    const where = describeSegment(name, number);
    const message = `${where} was durable, but it is missing or corrupt in ${wal.description}`;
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

async function findLostSegment(
  deps: CopyDeps,
  entry: RegistrationEntry,
  evidence: Evidence,
  segments: readonly CopiedSegment[],
): Promise<number | null> {
  const { holes, lastNumber } = await loadWal(deps, entry, segments, { allowsHoles: true });
  const [hole] = holes;
  if (hole !== undefined) return hole.firstNumber;
  // Nodes accept a local WAL that ends before the heartbeat, because another tool may have copied it before the database.
  return entry.wal.kind !== "local" && lastNumber < reportedNumberOf(evidence, entry.name) ? lastNumber + 1 : null;
}

/** Returns the first sign that the database was rolled back, if there is one. */
export async function findLostCommands(source: Source, copy: LoadedDump, evidence: Evidence): Promise<LostRecords[]> {
  const { objects: store, database } = source;
  const { clusterId } = source.setup;
  const { view, clusterIdentity } = copy.metadata;
  const problem = "the database is older than the stored data";
  const remedy = "restore the newest database, or start each node once with --accept-missing";
  // The live log may reach further back than the copy's, which starts at the snapshot.
  const metadata = { view, rowIdAt: (index: number) => database.rowIdAt(index), catchUp: () => copy.metadata.catchUp() };
  const [marker] = await findLostMarkers({ store, clusterId, clusterIdentity, metadata }, evidence.markerIndexes);
  if (marker !== undefined) {
    const key = markerKey(clusterId, marker.index);
    return [{ key, message: `${problem}: its command log lacks ${marker.lost}, recorded by ${key} in ${store.description}`, remedy }];
  }
  const unknown = evidence.writers.find(({ nodeId, nodeEpoch }) => nodeEpoch > (view.node(nodeId)?.lastEpoch ?? -1));
  if (unknown === undefined) return [];
  const name = formatRegistration(unknown);
  return [{ key: `registration/${name}`, message: `${problem}: it does not know the registration ${name}, which has a WAL`, remedy }];
}
