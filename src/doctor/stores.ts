/**
 * Whether the stores hold what a database that is missing, or empty, would not know, or are those of another database:
 * then no node starts.
 */
import fs from "node:fs/promises";
import { join } from "node:path";
import { describeMissing, findTrace, type StoresBeside } from "../backends/missing-database.ts";
import { lookAtPostgresWal } from "../backends/postgres-wal.ts";
import type { Settings } from "../config/settings.ts";
import { decodeMarker, markerPrefix, parseMarkerKey } from "../engine/gc/markers.ts";
import { parseWalFileName } from "../engine/wal/stores/local-file-format.ts";
import { ObjectWal } from "../engine/wal/stores/object.ts";
import type { Clock } from "../lib/clock.ts";
import { isPicoError, messageOf } from "../lib/errors.ts";
import { systemRandom } from "../lib/random.ts";
import { silentLogger } from "../lib/telemetry/log.ts";
import { listFiles } from "../storage/file/list.ts";
import { namesInFolder } from "../storage/file/path-info.ts";
import { type ListPage, listAll, type ObjectStore } from "../storage/object-store.ts";
import { openS3ObjectStore } from "../storage/s3/open.ts";
import type { S3ObjectStore } from "../storage/s3/s3-object-store.ts";
import type { S3Place } from "../storage/s3/transport/config.ts";
import type { DatabaseExamination } from "./database.ts";
import type { Finding } from "./finding.ts";

type Opener = (place: S3Place) => Promise<S3ObjectStore>;

/** Null where a new database may begin. */
export async function examineMissing(
  { what: lack, isFileThere }: NonNullable<DatabaseExamination["lack"]>,
  settings: Settings,
  clock: Clock,
): Promise<Finding | null> {
  const opened: S3ObjectStore[] = [];
  const openBucket = async (place: S3Place) => {
    const bucket = await openS3ObjectStore({ place, clock, random: systemRandom, log: silentLogger });
    opened.push(bucket);
    return bucket;
  };
  try {
    const { clusterId, isMirrored } = settings;
    const store = await lookAtObjects(settings, openBucket);
    const trace = await findTrace({ store, wal: await lookAtWal(settings, openBucket, clock), clusterId, isMirrored });
    if (trace === null) return null;
    const refused = `pico serve would be refused: ${describeMissing(lack, trace)}`;
    return { level: "fail", what: "database", detail: isFileThere ? `${refused}. Move the empty one away before` : refused };
  } catch (error) {
    return { level: "warn", what: "database", detail: `${lack}, and whether the stores are empty too is not known: ${messageOf(error)}` };
  } finally {
    for (const bucket of opened) await bucket.close();
  }
}

/** Null where nothing speaks against the database, whose identity this is. */
export async function examineIdentity(clusterIdentity: string, settings: Settings, clock: Clock): Promise<Finding | null> {
  const { clusterId, storage } = settings;
  let bucket: S3ObjectStore | null = null;
  try {
    const store = await lookAtObjects(settings, async (place) => {
      bucket = await openS3ObjectStore({ place, clock, random: systemRandom, log: silentLogger });
      return bucket;
    });
    const own = await identityIn(store, clusterId);
    if (own === clusterIdentity) return null;
    const others = storage.kind === "file" ? await namesInFolder(storage.directory) : await clustersIn(store);
    for (const other of others) {
      if (other === clusterId || (await identityIn(store, other)) !== clusterIdentity) continue;
      const detail = `it is the database of cluster ${other}, as ${store.description} says, and not of ${clusterId}; name it with --cluster-id ${other}, or another database with --meta-url`;
      return { level: "fail", what: "database", detail };
    }
    if (own === null) return null;
    const detail = `the objects of cluster ${clusterId} in ${store.description} are those of another database; name that with --meta-url, or this one's cluster with --cluster-id`;
    return { level: "fail", what: "database", detail };
  } catch (error) {
    // A store that does not answer has a finding of its own.
    return isPicoError(error, "corrupt") ? { level: "fail", what: "database", detail: messageOf(error) } : null;
  } finally {
    await (bucket as S3ObjectStore | null)?.close();
  }
}

/** Which database the newest marker of a cluster names; null where nothing was ever deleted, and so none was needed. */
async function identityIn(store: LookedAtStore, clusterId: string): Promise<string | null> {
  let newest = -1;
  let newestKey = "";
  for await (const { key } of listAll(store, markerPrefix(clusterId))) {
    const index = parseMarkerKey(clusterId, key);
    if (index !== null && index > newest) [newest, newestKey] = [index, key];
  }
  const bytes = newest < 0 ? null : await store.read(newestKey);
  return bytes === null ? null : decodeMarker(bytes, clusterId, newest).clusterIdentity;
}

/** The first part of each key: one call finds the next, whatever lies below it. */
async function clustersIn(store: LookedAtStore): Promise<readonly string[]> {
  const names: string[] = [];
  for (let after: string | null = null; names.length < CLUSTERS_MAX; ) {
    const { objects }: ListPage = await store.list("", { after, limit: 1 });
    const [first] = objects;
    if (first === undefined) break;
    const [name = ""] = first.key.split("/", 1);
    names.push(name);
    // Above all that begins with the name and a slash.
    after = `${name}0`;
  }
  return names;
}

type LookedAtStore = StoresBeside["store"] & Pick<ObjectStore, "read">;

/** Clusters of one bucket that are asked whose database it is. */
const CLUSTERS_MAX = 100;

async function lookAtObjects({ storage }: Settings, openBucket: Opener): Promise<LookedAtStore> {
  if (storage.kind === "s3") return openBucket(storage.place);
  if (storage.kind === "memory") return { description: "memory:", list: async () => ({ objects: [], next: null }), read: async () => null };
  const { directory } = storage;
  return {
    description: `file://${directory}`,
    list: (prefix, { after, limit }) => listFiles(directory, prefix, after, limit),
    read: (key) => fs.readFile(join(directory, key)),
  };
}

/** One on local disk is read without its lock: names tell whose it is. */
async function lookAtWal({ wal, clusterId }: Settings, openBucket: Opener, clock: Clock): Promise<StoresBeside["wal"]> {
  if (wal.kind === "s3") return new ObjectWal(await openBucket(wal.place), clusterId);
  if (wal.kind === "postgres") return lookAtPostgresWal(wal, clusterId, clock);
  if (wal.kind === "memory") return { description: "memory:", registrations: async () => [] };
  const { directory } = wal;
  const found = (await namesInFolder(directory)).flatMap((name) => parseWalFileName(name)?.registration ?? []);
  return { description: `local disk at ${directory}`, registrations: async () => found };
}
