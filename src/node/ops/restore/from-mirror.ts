/** Rebuilds a lost SQLite file or Postgres database from its mirror. */

import { dirname } from "node:path";
import { listMarkers, markerKey, unmirroredScope } from "../../../engine/gc/markers.ts";
import type { PostgresConfig } from "../../../io/sql/postgres/config.ts";
import { SQLITE_MEMORY_PATH } from "../../../io/sql/sqlite/open.ts";
import { SqliteStore } from "../../../io/sql/sqlite/sqlite-store.ts";
import { type BucketConfig, formatBucketLocation, isS3 } from "../../../io/storage/bucket/transport/config.ts";
import { CREDENTIALS_UPDATE_WAIT_MS } from "../../../io/storage/bucket/transport/limits.ts";
import { deleteAll } from "../../../io/storage/object-store.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { keepRestoreOutOfGit } from "../../backends/git-ignore.ts";
import { openStoresOnly } from "../../backends/open.ts";
import type { StateLocations } from "../../config/settings.ts";
import { assertOwnsDirectories } from "../backup/archive/owner-check.ts";
import { readDump } from "../backup/capture/dump.ts";
import { NewDatabaseFile } from "./database-file.ts";
import type { RestoreOptions } from "./options.ts";
import { type RestoreReport, restoreDatabase } from "./restore.ts";

/** How long a restore retries an unresponsive bucket. An attempt in flight at the deadline is allowed to finish. */
const RESTORE_WAIT_MS = CREDENTIALS_UPDATE_WAIT_MS;

export interface FromMirrorOptions extends Omit<RestoreOptions, "store" | "wal" | "openDatabase" | "onRestored" | "clusterId"> {
  readonly locations: StateLocations;
}

/**
 * Throws `settings` (with `isStartup`) if the database already exists, `locked` if another restore is creating it, and the errors
 * of `restoreDatabase`.
 */
export async function restoreFromMirror(options: FromMirrorOptions): Promise<RestoreReport> {
  const { metadata, storage } = options.locations;
  if (metadata.kind === "sqlite-memory") {
    throw new PicoError("settings", "a database in memory cannot be restored; name a file with --meta-url sqlite:PATH or --data-dir", {
      flag: "--meta-url",
      isStartup: true,
    });
  }
  if (storage.kind === "memory") {
    throw new PicoError("settings", "cannot restore from in-memory storage; name the bucket with --storage", {
      flag: "--storage",
      isStartup: true,
    });
  }
  return metadata.kind === "postgres" ? restoreToPostgres(options, metadata.config) : restoreToFile(options, metadata.path);
}

async function restoreToFile(options: FromMirrorOptions, path: string): Promise<RestoreReport> {
  await assertOwnsDirectories(options.random, [dirname(path)]);
  await keepRestoreOutOfGit(options.locations);
  await using file = await NewDatabaseFile.lock(path);
  return await withStores(options, async (stores) => {
    const report = await restoreDatabase({ ...options, ...stores, openDatabase: () => file.open(options) });
    await file.publish();
    return report;
  });
}

/** The database is built in memory, and written in one transaction. So a node that keeps trying to start never sees a part of it. */
async function restoreToPostgres(options: FromMirrorOptions, config: PostgresConfig): Promise<RestoreReport> {
  const { clock } = options;
  const { restorePostgres } = await import("../../../io/sql/postgres/dump.ts");
  await restorePostgres(config, clock, null);
  return withStores(options, (stores) =>
    restoreDatabase({
      ...options,
      ...stores,
      openDatabase: async () => new SqliteStore({ path: SQLITE_MEMORY_PATH, clock }),
      async onRestored(sql, clusterIdentity) {
        await deleteUnmirroredMarkers(stores);
        await restorePostgres(config, clock, await readDump(sql, clusterIdentity));
      },
    }),
  );
}

type Stores = Pick<RestoreOptions, "store" | "wal" | "clusterId">;

/**
 * The nodes have stored these when they lost their database, and would refuse one that lacks their last commands. The mirror, which has
 * the restore's commands by now, keeps them from starting on the lost database instead.
 */
async function deleteUnmirroredMarkers({ store, clusterId }: Stores): Promise<void> {
  const scope = unmirroredScope(clusterId);
  const keys = (await listMarkers(store, scope)).map((index) => markerKey(scope, index));
  await deleteAll(store, keys);
}

async function withStores(
  { locations, clock, log }: FromMirrorOptions,
  restore: (stores: Stores) => Promise<RestoreReport>,
): Promise<RestoreReport> {
  const { store, wal, close } = await openStoresWithTimeout(locations, clock, log);
  return restore({ store, wal, clusterId: locations.clusterId }).finally(close);
}

/** Unlike a node, a restore does not wait indefinitely for its bucket: an operator is present to correct the settings. */
async function openStoresWithTimeout(locations: StateLocations, clock: Clock, log: Logger): ReturnType<typeof openStoresOnly> {
  const waiting = new AbortController();
  const timer = clock.schedule(RESTORE_WAIT_MS, () => waiting.abort());
  try {
    return await openStoresOnly(locations, log, waiting.signal);
  } catch (error) {
    if (!waiting.signal.aborted || !isPicoError(error, "unavailable")) throw error;
    const buckets = [locations.storage, locations.wal].flatMap((part) => (part.kind === "bucket" ? [part.config] : []));
    const where = buckets.map(describeBucket);
    const settings = buckets.some(isS3) ? "--storage, AWS_ENDPOINT_URL" : "--storage";
    throw new PicoError(
      "unavailable",
      `nothing restored: ${[...new Set(where)].join(" and ")} still cannot be used after ${RESTORE_WAIT_MS / 1000} seconds; see the previous warning for the cause. Check the endpoint (${settings}) and the network, and restore again`,
      { retryAfterSeconds: 60 },
      error,
    );
  } finally {
    timer.cancel();
  }
}

function describeBucket(place: BucketConfig): string {
  if (place.endpoint === null && !isS3(place)) return formatBucketLocation(place);
  return `${formatBucketLocation(place)} at ${place.endpoint ?? "the endpoint from the environment or AWS profile"}`;
}
