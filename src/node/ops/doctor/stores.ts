/** Checks whether the stores contain data although the database is missing or empty, or know the database under another cluster id. */
import { highestMarker } from "../../../engine/gc/markers.ts";
import { listDirectory } from "../../../io/storage/file/path-info.ts";
import type { ListPage, ObjectStore } from "../../../io/storage/object-store.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError, messageOf } from "../../../lib/errors.ts";
import type { Settings } from "../../config/settings.ts";
import { describeMissing, findArtifact } from "../../consistency/missing-database.ts";
import type { DatabaseCheck } from "./database.ts";
import type { Finding } from "./finding.ts";
import { openObjectsReadOnly, openWalReadOnly } from "./read-only.ts";

/** The most clusters in one bucket whose database identity is checked. */
const CLUSTERS_MAX = 100;

/** Returns null if it is safe to create a new database. */
export async function checkMissingDatabase(
  { what: absence, isFileThere }: NonNullable<DatabaseCheck["absence"]>,
  settings: Settings,
  clock: Clock,
): Promise<Finding | null> {
  await using opened = new AsyncDisposableStack();
  try {
    const { clusterId, isMirrored } = settings;
    const store = await openObjectsReadOnly(settings, clock, opened);
    const artifact = await findArtifact({ store, wal: await openWalReadOnly(settings, clock, opened), clusterId, isMirrored });
    // A first start that ended before it registered leaves an empty database and its markers.
    if (artifact === null || (isFileThere && artifact.kind === "firstStart")) return null;
    const problem = `pico serve would refuse to start: ${describeMissing({ absence, kind: settings.metadata.kind }, artifact, clusterId)}`;
    return { level: "fail", what: "database", detail: isFileThere ? `${problem}. Move the empty database away first` : problem };
  } catch (error) {
    return {
      level: "warn",
      what: "database",
      detail: `${absence}, and checking whether the stores are also empty failed: ${messageOf(error)}`,
      unchecked: "the stored data",
    };
  }
}

/** Returns null unless the database with this identity belongs to another cluster id in the store. */
export async function checkIdentity(clusterIdentity: string, settings: Settings, clock: Clock): Promise<Finding | null> {
  const { clusterId, storage } = settings;
  await using opened = new AsyncDisposableStack();
  try {
    const store = await openObjectsReadOnly(settings, clock, opened);
    if ((await identityIn(store, clusterId)) === clusterIdentity) return null;
    const others =
      storage.kind === "file" ? (await listDirectory(storage.directory)).filter((name) => !name.startsWith("~")) : await clustersIn(store);
    for (const other of others) {
      if (other === clusterId || (await identityIn(store, other)) !== clusterIdentity) continue;
      const detail = `according to ${store.description}, this database belongs to cluster ${other}, not ${clusterId}; pass --cluster-id ${other}, or choose another database with --meta-url`;
      return { level: "fail", what: "database", detail };
    }
    return null;
  } catch (error) {
    // An unreachable store is reported by its own check.
    return isPicoError(error, "corrupt") ? { level: "fail", what: "database", detail: messageOf(error) } : null;
  }
}

/** Returns the database identity in the cluster's newest marker, or null if there is no marker. */
async function identityIn(store: ObjectStore, clusterId: string): Promise<string | null> {
  return (await highestMarker(store, clusterId))?.clusterIdentity ?? null;
}

/** Lists the distinct first segments of the keys, with one request each, regardless of how many keys they contain. */
async function clustersIn(store: ObjectStore): Promise<readonly string[]> {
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
