/** Checks that the node's directories exist or can be created, have free space and are private, and whether a process has locked them. */
import fs from "node:fs/promises";
import { dirname, join } from "node:path";
import type { Disk, DiskContent } from "../../../io/disk/disk.ts";
import { type MountKind, mountKindOf } from "../../../io/sql/sqlite/mount-table.ts";
import { errnoOf, isPathMissing } from "../../../io/storage/file/errors.ts";
import type { LockHolder } from "../../../io/storage/file/process-lock.ts";
import { isReadableByAll } from "../../../io/storage/file/readable-by-all.ts";
import { messageOf } from "../../../lib/errors.ts";
import { shellQuote } from "../../../lib/shell-quote.ts";
import { disksOf } from "../../backends/disks.ts";
import { assertMayWrite, checkIgnoredDatabase } from "../../backends/local-files-check.ts";
import type { Settings } from "../../config/settings.ts";
import type { Finding } from "./finding.ts";
import { checkSpace } from "./space.ts";

export async function* checkDirectories(settings: Settings, holder: LockHolder | null): AsyncGenerator<Finding, void, undefined> {
  const disks = await disksOf(settings);
  const diskOf = (content: DiskContent): Disk | undefined => disks.find(({ contents }) => contents.has(content));
  for (const { what, content, directory, isDatabase, flags } of directoriesOf(settings)) {
    if (directory === null) yield { level: "warn", what, detail: `in memory: lost when the node stops; set ${flags} to use a disk` };
    else yield* checkDirectory(what, directory, isDatabase, flags, diskOf(content));
  }
  yield* await checkOwnFiles(settings);
  yield* await checkPrivacy(settings);
  const filesDisk = diskOf("files");
  if (filesDisk?.contents.size === 1) yield await checkSpace("files space", filesDisk, "--files");
  if (settings.wal.kind === "local") yield describeHolder(settings.wal.directory, holder);
}

/** The checks of a start, which also look inside the directories. */
async function checkOwnFiles(settings: Settings): Promise<Finding[]> {
  const what = "data directory";
  try {
    const warning = await checkIgnoredDatabase(settings);
    await assertMayWrite(settings);
    return warning === null ? [] : [{ level: "warn", what, detail: warning }];
  } catch (error) {
    return [{ level: "fail", what, detail: `pico serve would refuse to start: ${messageOf(error)}` }];
  }
}

/** The remedy names no directory above these paths, because exported files may be there too. */
async function checkPrivacy({ clusterId, metadata, storage, wal }: Settings): Promise<Finding[]> {
  const paths = [
    ...(metadata.kind === "sqlite-file" ? [metadata.path, `${metadata.path}-wal`, `${metadata.path}-shm`] : []),
    ...(storage.kind === "file" ? [join(storage.directory, clusterId)] : []),
    ...(wal.kind === "local" ? [wal.directory] : []),
  ];
  const readable: string[] = [];
  for (const path of paths) if (await isReadableByAll(path)) readable.push(path);
  if (readable.length === 0) return [];
  const detail = `every user of this machine can read the node's data; run chmod go= ${readable.map(shellQuote).join(" ")}`;
  return [{ level: "warn", what: "permissions", detail }];
}

interface NodeDirectory {
  readonly what: string;
  readonly content: DiskContent;
  /** Null if the data is in memory. */
  readonly directory: string | null;
  readonly isDatabase: boolean;
  readonly flags: string;
}

function directoriesOf({ metadata, storage, wal }: Settings): readonly NodeDirectory[] {
  const directories: readonly NodeDirectory[] = [
    {
      what: "metadata folder",
      content: "metadata",
      directory: metadata.kind === "sqlite-file" ? dirname(metadata.path) : null,
      isDatabase: true,
      flags: "--data-dir or --meta-url",
    },
    {
      what: "objects folder",
      content: "objects",
      directory: storage.kind === "file" ? storage.directory : null,
      isDatabase: false,
      flags: "--data-dir or --storage",
    },
    {
      what: "WAL folder",
      content: "wal",
      directory: wal.kind === "local" ? wal.directory : null,
      isDatabase: true,
      flags: "--data-dir or --wal",
    },
  ];
  // Buckets and Postgres are checked in `buckets.ts` and `database.ts`.
  const isElsewhere: Readonly<Record<string, boolean>> = {
    "metadata folder": metadata.kind === "postgres",
    "objects folder": storage.kind === "bucket",
    "WAL folder": wal.kind === "bucket" || wal.kind === "postgres",
  };
  return directories.filter(({ what }) => isElsewhere[what] !== true);
}

async function* checkDirectory(
  what: string,
  directory: string,
  isDatabase: boolean,
  flags: string,
  disk: Disk | undefined,
): AsyncGenerator<Finding, void, undefined> {
  const found = await findExisting(directory);
  if (typeof found === "string") {
    yield { level: "fail", what, detail: `${directory} cannot be used: ${found}; fix it, or choose another directory with ${flags}` };
    return;
  }
  const { path } = found;
  const accessError = await fs.access(path, fs.constants.W_OK | fs.constants.X_OK).then(
    () => null,
    (error: unknown) => errnoOf(error) ?? messageOf(error),
  );
  if (accessError !== null) {
    yield {
      level: "fail",
      what,
      detail: `${path} is not writable (${accessError}); grant write permission, or choose another directory with ${flags}`,
    };
    return;
  }
  yield {
    level: "ok",
    what,
    detail: path === directory ? `${directory} exists and is writable` : `${directory} does not exist yet and can be created`,
  };
  if (disk !== undefined) yield await checkSpace(what.replace("folder", "space"), disk, flags);
  yield* checkMount(what, path, isDatabase, flags);
}

/** Returns the directory or its nearest existing ancestor. Returns a string with the reason if there is none. */
async function findExisting(directory: string): Promise<{ readonly path: string } | string> {
  for (let path = directory; ; path = dirname(path)) {
    try {
      if ((await fs.stat(path)).isDirectory()) return { path };
      return `${path} is not a directory`;
    } catch (error) {
      if (!isPathMissing(error) || path === dirname(path)) return messageOf(error);
    }
  }
}

async function* checkMount(what: string, path: string, isDatabase: boolean, flags: string): AsyncGenerator<Finding, void, undefined> {
  const mount = await readMountKind(path);
  if (mount === null || mount.kind === "local") return;
  const at = `${what.replace(" folder", "")} file system`;
  const isFatal = mount.kind === "network" && what === "metadata folder";
  const risk = isDatabase ? "file locks may be unreliable, and SQLite may be corrupted" : "its errors and delays will affect the node";
  yield {
    level: isFatal ? "fail" : "warn",
    what: at,
    detail: `${path} is on ${mount.fileSystem}, which may be shared with other hosts: ${risk}; use a local disk (${flags})`,
  };
}

/** Returns null if the system does not report its mounts. */
async function readMountKind(path: string): Promise<MountKind | null> {
  try {
    return mountKindOf(await fs.readFile("/proc/self/mountinfo", "utf8"), await fs.realpath(path));
  } catch {
    return null;
  }
}

function describeHolder(directory: string, holder: LockHolder | null): Finding {
  const what = "lock";
  if (holder === null) return { level: "ok", what, detail: `no node runs on ${directory}` };
  const { processId, isAlive } = holder;
  if (isAlive)
    return { level: "ok", what, detail: `a node runs on ${directory}: process ${processId}; a second one would refuse to start` };
  return {
    level: "ok",
    what,
    detail: `process ${processId} did not shut down cleanly; no action needed: the next start recovers all acknowledged records`,
  };
}
