/**
 * Checks whether the stores contain data although the database is missing or empty, or belong to another database. A node refuses
 * to start in both cases.
 */
import fs from "node:fs/promises";
import { join } from "node:path";
import { decodeMarker, markerPrefix, parseMarkerKey } from "../../../engine/gc/markers.ts";
import { parseWalFileName } from "../../../engine/wal/stores/local-file-format.ts";
import { ObjectWal } from "../../../engine/wal/stores/object.ts";
import { listFiles } from "../../../io/storage/file/list.ts";
import { listDirectory } from "../../../io/storage/file/path-info.ts";
import { formatFileUrl } from "../../../io/storage/file/paths.ts";
import { type ListPage, listAll, type ObjectStore } from "../../../io/storage/object-store.ts";
import { openS3ObjectStore } from "../../../io/storage/s3/open.ts";
import type { S3ObjectStore } from "../../../io/storage/s3/s3-object-store.ts";
import type { S3Config } from "../../../io/storage/s3/transport/config.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError, messageOf } from "../../../lib/errors.ts";
import { systemRandom } from "../../../lib/random.ts";
import { silentLogger } from "../../../lib/telemetry/log.ts";
import { describeMissing, type ExistingStores, findArtifact } from "../../backends/missing-database.ts";
import { inspectPostgresWal } from "../../backends/postgres-wal.ts";
import type { Settings } from "../../config/settings.ts";
import type { DatabaseCheck } from "./database.ts";
import type { Finding } from "./finding.ts";

type Opener = (config: S3Config) => Promise<S3ObjectStore>;

/** Returns null if it is safe to create a new database. */
export async function checkMissingDatabase(
  { what: absence, isFileThere }: NonNullable<DatabaseCheck["absence"]>,
  settings: Settings,
  clock: Clock,
): Promise<Finding | null> {
  const opened: S3ObjectStore[] = [];
  const openBucket = async (config: S3Config) => {
    const bucket = await openS3ObjectStore({ config, clock, random: systemRandom, log: silentLogger });
    opened.push(bucket);
    return bucket;
  };
  try {
    const { clusterId, isMirrored } = settings;
    const store = await openObjectsReadOnly(settings, openBucket);
    const artifact = await findArtifact({ store, wal: await openWalReadOnly(settings, openBucket, clock), clusterId, isMirrored });
    if (artifact === null) return null;
    const problem = `pico serve would refuse to start: ${describeMissing(absence, artifact)}`;
    return { level: "fail", what: "database", detail: isFileThere ? `${problem}. Move the empty database away first` : problem };
  } catch (error) {
    return {
      level: "warn",
      what: "database",
      detail: `${absence}, and checking whether the stores are also empty failed: ${messageOf(error)}`,
    };
  } finally {
    for (const bucket of opened) await bucket.close();
  }
}

/** Returns null if nothing in the store contradicts the database with this identity. */
export async function checkIdentity(clusterIdentity: string, settings: Settings, clock: Clock): Promise<Finding | null> {
  const { clusterId, storage } = settings;
  let bucket: S3ObjectStore | null = null;
  try {
    const store = await openObjectsReadOnly(settings, async (config) => {
      bucket = await openS3ObjectStore({ config, clock, random: systemRandom, log: silentLogger });
      return bucket;
    });
    const own = await identityIn(store, clusterId);
    if (own === clusterIdentity) return null;
    const others = storage.kind === "file" ? await listDirectory(storage.directory) : await clustersIn(store);
    for (const other of others) {
      if (other === clusterId || (await identityIn(store, other)) !== clusterIdentity) continue;
      const detail = `according to ${store.description}, this database belongs to cluster ${other}, not ${clusterId}; pass --cluster-id ${other}, or choose another database with --meta-url`;
      return { level: "fail", what: "database", detail };
    }
    if (own === null) return null;
    const detail = `the objects of cluster ${clusterId} in ${store.description} belong to another database; select that database with --meta-url, or this database's cluster with --cluster-id`;
    return { level: "fail", what: "database", detail };
  } catch (error) {
    // An unreachable store is reported by its own check.
    return isPicoError(error, "corrupt") ? { level: "fail", what: "database", detail: messageOf(error) } : null;
  } finally {
    await (bucket as S3ObjectStore | null)?.close();
  }
}

/** Returns the database identity in the cluster's newest marker, or null if there is no marker because nothing was ever deleted. */
async function identityIn(store: ReadOnlyStore, clusterId: string): Promise<string | null> {
  let newest = -1;
  let newestKey = "";
  for await (const { key } of listAll(store, markerPrefix(clusterId))) {
    const index = parseMarkerKey(clusterId, key);
    if (index !== null && index > newest) [newest, newestKey] = [index, key];
  }
  const bytes = newest < 0 ? null : await store.read(newestKey);
  return bytes === null ? null : decodeMarker(bytes, clusterId, newest).clusterIdentity;
}

/** Lists the distinct first segments of the keys, with one request each, regardless of how many keys they contain. */
async function clustersIn(store: ReadOnlyStore): Promise<readonly string[]> {
  const names: string[] = [];
  for (let after: string | null = null; names.length < CLUSTERS_MAX; ) {
    const { objects }: ListPage = await store.list("", { after, limit: 1 });
    const [first] = objects;
    if (first === undefined) break;
    const [name = ""] = first.key.split("/", 1);
    names.push(name);
    // "0" sorts just after "/", so this skips every key under the name.
    after = `${name}0`;
  }
  return names;
}

type ReadOnlyStore = ExistingStores["store"] & Pick<ObjectStore, "read">;

/** The most clusters in one bucket whose database identity is checked. */
const CLUSTERS_MAX = 100;

async function openObjectsReadOnly({ storage }: Settings, openBucket: Opener): Promise<ReadOnlyStore> {
  if (storage.kind === "s3") return openBucket(storage.config);
  if (storage.kind === "memory") return { description: "memory:", list: async () => ({ objects: [], next: null }), read: async () => null };
  const { directory } = storage;
  return {
    description: formatFileUrl(directory),
    list: (prefix, { after, limit }) => listFiles(directory, prefix, after, limit),
    read: (key) => fs.readFile(join(directory, key)),
  };
}

/** A local WAL is listed without its lock, because the file names identify the registrations. */
async function openWalReadOnly({ wal, clusterId }: Settings, openBucket: Opener, clock: Clock): Promise<ExistingStores["wal"]> {
  if (wal.kind === "s3") return new ObjectWal(await openBucket(wal.config), clusterId);
  if (wal.kind === "postgres") return inspectPostgresWal(wal, clusterId, clock);
  if (wal.kind === "memory") return { description: "memory:", registrations: async () => [] };
  const { directory } = wal;
  const found = (await listDirectory(directory)).flatMap((name) => parseWalFileName(name)?.registration ?? []);
  return { description: `local disk at ${directory}`, registrations: async () => found };
}
