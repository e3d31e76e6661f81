/**
 * Restores a node's SQLite file. The database is built in a temporary file next to the target, and gets the target's name once it
 * is complete. An interrupted restore leaves that file and its lock file for the next one to reuse. The lock allows one restore per
 * target at a time, and is released if the process dies.
 */
import fs from "node:fs/promises";
import { dirname } from "node:path";
import { SqliteStore } from "../../../io/sql/sqlite/sqlite-store.ts";
import { durableMkdir, syncDirectory } from "../../../io/storage/file/durable-mkdir.ts";
import { withFileErrors } from "../../../io/storage/file/errors.ts";
import { isMissingOrEmpty, statPath } from "../../../io/storage/file/path-info.ts";
import { ProcessLock } from "../../../io/storage/file/process-lock.ts";
import { formatS3Location, type S3Config } from "../../../io/storage/s3/transport/config.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { openStoresOnly } from "../../backends/open.ts";
import type { StateLocations } from "../../config/settings.ts";
import type { RestoreOptions } from "./options.ts";
import { type RestoreReport, restoreDatabase } from "./restore.ts";

/** How long a restore retries an unresponsive bucket. An attempt in flight at the deadline is allowed to finish. */
const RESTORE_WAIT_MS = 60_000;

export interface RestoreToFileOptions extends Omit<RestoreOptions, "store" | "wal" | "openDatabase" | "clusterId"> {
  readonly locations: StateLocations;
}

/** The suffixes of a SQLite database file and its companion files. */
const COMPANIONS = ["", "-wal", "-shm", "-journal"];

/**
 * Throws `settings` (with `isStartup`) if the database already exists, `locked` if another restore is creating it, and the errors
 * of `restoreDatabase`.
 */
export async function restoreToFile(options: RestoreToFileOptions): Promise<RestoreReport> {
  const path = databasePath(options.locations);
  await assertAbsent(path);
  const lock = await lockTarget(path);
  try {
    // The previous lock holder may have finished its restore in the meantime.
    await assertAbsent(path);
    const report = await restoreTo(path, options);
    // Deleting the lock file is safe now, because the database itself stops the next restore. Any earlier, two restores could lock
    // different files.
    await withFileErrors("remove", lock.path, () => fs.rm(lock.path, { force: true }));
    return report;
  } finally {
    lock.release();
  }
}

async function restoreTo(path: string, options: RestoreToFileOptions): Promise<RestoreReport> {
  const { locations, nodeId, isForced, clock, random, log, onProgress } = options;
  const unfinished = unfinishedPath(path);
  const stores = await openStoresWithTimeout(locations, clock, log);
  try {
    const { store, wal } = stores;
    const openDatabase = async () => {
      await removeDatabase(unfinished);
      return new SqliteStore({ path: unfinished, clock, onWarning: (message) => log.warn(message) });
    };
    const { clusterId } = locations;
    const report = await restoreDatabase({ store, wal, openDatabase, clusterId, nodeId, clock, random, log, isForced, onProgress });
    await publishDatabase(unfinished, path);
    return report;
  } finally {
    await stores.close();
  }
}

async function lockTarget(path: string): Promise<ProcessLock> {
  await withFileErrors("make", dirname(path), () => durableMkdir(dirname(path)));
  try {
    return ProcessLock.acquire(`${unfinishedPath(path)}-lock`);
  } catch (error) {
    if (!isPicoError(error, "locked")) throw error;
    const { holder } = error.details;
    const holderName = typeof holder === "number" ? `process ${holder}` : "another process";
    throw new PicoError(
      "locked",
      `nothing restored: ${holderName} is restoring to ${path}; wait for it to finish, or stop it and restore again`,
      { path, holder: holder ?? null },
      error,
    );
  }
}

function unfinishedPath(path: string): string {
  return `${path}.unfinished`;
}

/** Unlike a node, a restore does not wait indefinitely for its bucket: an operator is present to correct the settings. */
async function openStoresWithTimeout(locations: StateLocations, clock: Clock, log: Logger): ReturnType<typeof openStoresOnly> {
  const waiting = new AbortController();
  const timer = clock.schedule(RESTORE_WAIT_MS, () => waiting.abort());
  try {
    return await openStoresOnly(locations, log, waiting.signal);
  } catch (error) {
    if (!waiting.signal.aborted || !isPicoError(error, "unavailable")) throw error;
    const where = [locations.storage, locations.wal].flatMap((part) => (part.kind === "s3" ? [describeBucket(part.config)] : []));
    throw new PicoError(
      "unavailable",
      `nothing restored: ${[...new Set(where)].join(" and ")} still cannot be used after ${RESTORE_WAIT_MS / 1000} seconds; see the previous warning for the cause. Check the endpoint (--storage, AWS_ENDPOINT_URL) and the network, and restore again`,
      { retryAfterSeconds: 60 },
      error,
    );
  } finally {
    timer.cancel();
  }
}

function describeBucket(place: S3Config): string {
  return `${formatS3Location(place)} at ${place.endpoint ?? "the endpoint from the environment or AWS profile"}`;
}

function databasePath({ metadata, storage }: StateLocations): string {
  if (metadata.kind === "postgres") {
    throw new PicoError(
      "settings",
      "without --from, pico restore only creates SQLite files; name a cluster's backup with --from, or a file with --meta-url sqlite:PATH",
      { flag: "--meta-url", isStartup: true },
    );
  }
  if (metadata.kind !== "sqlite-file") {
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
  return metadata.path;
}

/** An empty file counts as absent. */
async function assertAbsent(path: string): Promise<void> {
  for (const companion of COMPANIONS) {
    const name = `${path}${companion}`;
    if (await isMissingOrEmpty(name)) continue;
    throw new PicoError(
      "settings",
      `${name} already exists, and a restore never overwrites a database; move it away, or choose another path with --meta-url or --data-dir`,
      { path: name, isStartup: true },
    );
  }
}

async function removeDatabase(path: string): Promise<void> {
  for (const companion of COMPANIONS) await withFileErrors("remove", path, () => fs.rm(`${path}${companion}`, { force: true }));
}

/**
 * Uses a hard link, which unlike a rename fails if the target has appeared in the meantime. Throws `database_failed` if SQLite did
 * not checkpoint its last changes, which happens if closing the database times out.
 */
async function publishDatabase(unfinished: string, path: string): Promise<void> {
  if (!(await isMissingOrEmpty(`${unfinished}-wal`))) {
    throw new PicoError("database_failed", `nothing restored: the disk of ${unfinished} was too slow to close the database; restore again`);
  }
  await withFileErrors("link", path, async () => {
    const file = await fs.open(unfinished, "r+");
    try {
      await file.sync();
    } finally {
      await file.close();
    }
    if ((await statPath(path))?.sizeBytes === 0) await fs.rm(path);
    await fs.link(unfinished, path);
    await fs.rm(unfinished);
    await syncDirectory(dirname(path));
  });
}
