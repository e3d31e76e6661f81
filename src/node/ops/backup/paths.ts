/** Validates the source and target paths of a backup before anything is copied. */

import { formatPostgresLocation, type PostgresConfig } from "../../../io/sql/postgres/config.ts";
import { durableMkdir } from "../../../io/storage/file/durable-mkdir.ts";
import { withFileErrors } from "../../../io/storage/file/errors.ts";
import { listDirectory, type PathInfo, statPath } from "../../../io/storage/file/path-info.ts";
import { formatS3Location, type S3Config } from "../../../io/storage/s3/transport/config.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { StateLocations } from "../../config/settings.ts";

/** The local paths of the node's state. */
export interface BackupSources {
  readonly clusterId: string;
  readonly metadataPath: string;
  readonly objectsDirectory: string;
  readonly walDirectory: string;
}

/** Throws `settings` (with `isStartup`) if any part of the state is missing or is not in local files. */
export async function findSources({ clusterId, metadata, storage, wal }: StateLocations): Promise<BackupSources> {
  if (metadata.kind === "sqlite-memory") throw notInFiles("the metadata");
  if (metadata.kind === "postgres") throw inPostgres("the metadata", metadata.config);
  if (wal.kind === "postgres") throw inPostgres("the WAL", wal.config);
  if (storage.kind === "memory") throw notInFiles("the storage");
  if (wal.kind === "memory") throw notInFiles("the WAL");
  if (storage.kind === "s3") throw inBucket("the storage", storage.config);
  if (wal.kind === "s3") throw inBucket("the WAL", wal.config);
  const sources = { clusterId, metadataPath: metadata.path, objectsDirectory: storage.directory, walDirectory: wal.directory };
  await assertPathKind(sources.metadataPath, "metadata", "--data-dir or --meta-url", "file");
  await assertPathKind(sources.objectsDirectory, "objects", "--data-dir or --storage", "directory");
  await assertPathKind(sources.walDirectory, "write-ahead log", "--data-dir or --wal", "directory");
  return sources;
}

async function assertPathKind(path: string, what: string, flags: string, kind: PathInfo["kind"]): Promise<void> {
  const info = await statPath(path);
  if (info?.kind === kind) return;
  throw invalidPath(
    `no node state found: ${path} (${what}) ${info === null ? "is missing" : "has the wrong file type"}; point to the node's state with ${flags}`,
    path,
  );
}

/** Creates the directory if it is missing. Throws `settings` (with `isStartup`) unless it is empty. */
export async function prepareTarget(target: string): Promise<void> {
  await withFileErrors("open", target, () => durableMkdir(target));
  if ((await listDirectory(target)).length > 0) throw invalidPath(`--to ${target} is not empty; choose a new or empty directory`, target);
}

function notInFiles(what: string): PicoError {
  return new PicoError("settings", `${what} is in the node's memory and cannot be backed up; run the node on files`, {
    isStartup: true,
  });
}

function inPostgres(what: string, config: PostgresConfig): PicoError {
  return new PicoError(
    "settings",
    `${what} is in ${formatPostgresLocation(config)}, but pico backup only copies files; back up the database with pg_dump or your provider's tools`,
    { isStartup: true },
  );
}

function inBucket(what: string, config: S3Config): PicoError {
  return new PicoError(
    "settings",
    `${what} is in the bucket ${formatS3Location(config)}, but pico backup only copies files; copy the bucket with a tool such as aws s3 sync or mc mirror`,
    { isStartup: true },
  );
}

function invalidPath(message: string, path: string): PicoError {
  return new PicoError("settings", message, { path, isStartup: true });
}
