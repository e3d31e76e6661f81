/**
 * Opens SQLite with the settings that `statements.ts` needs: integers as bigint, WAL mode with a sync on every commit, and a
 * bounded wait for other processes. SQLite's defaults are not durable or concurrent enough.
 */
import { constants, Database } from "bun:sqlite";
import fs from "node:fs";
import { dirname, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { messageOf, PicoError } from "../../../lib/errors.ts";
import { canSyncDirectories } from "../../directory-sync.ts";
import { PRIVATE_MODES, passable } from "../../file-modes.ts";
import { SQLITE_BUSY_MS } from "./limits.ts";
import { mountKindOf } from "./mount-table.ts";
import { databaseError } from "./transaction.ts";

/** The path of an in-memory database, which is lost when its connection closes. */
export const SQLITE_MEMORY_PATH = ":memory:";

const MOUNT_TABLE_PATH = "/proc/self/mountinfo";

/** Opens a private in-memory database. */
export function openMemoryDatabase(): Database {
  return new Database(SQLITE_MEMORY_PATH, { safeIntegers: true, strict: true });
}

/**
 * Opens the file for reading and writing, creating it and its directory if missing. Throws `database_failed`, or `settings` if
 * the directory is on a network file system.
 */
export function openSqliteFile(path: string): { readonly database: Database; readonly warning: string | null } {
  try {
    const directory = dirname(resolve(path));
    createDirectory(directory);
    const warning = checkFileSystem(directory);
    // SQLite would let every user read a new database. It gives the -wal and -shm files the mode of this one.
    if (!fs.existsSync(path)) fs.appendFileSync(path, "", { mode: PRIVATE_MODES.file });
    const database = new Database(path, { create: true, readwrite: true, safeIntegers: true, strict: true });
    try {
      database.run(`PRAGMA busy_timeout = ${SQLITE_BUSY_MS}`);
      // The SQLite of macOS would keep the -wal and -shm files after the last connection has closed.
      database.fileControl(constants.SQLITE_FCNTL_PERSIST_WAL, 0);
      const journal = database.query<{ journal_mode: string }, []>("PRAGMA journal_mode = WAL").get()?.journal_mode;
      if (journal !== "wal") throw new Error(`journal mode is ${journal}, not wal`);
      database.run("PRAGMA synchronous = FULL");
      // Without this, fsync on macOS leaves data in the drive's cache. It has no effect on other platforms.
      database.run("PRAGMA fullfsync = ON");
    } catch (error) {
      database.close();
      throw error;
    }
    return { database, warning };
  } catch (error) {
    throw databaseError(`opening ${path}`, error, path);
  }
}

/** Opens a read-only connection to an existing file, for long reads that run concurrently with writes. */
export function openSqliteReader(path: string): Database {
  try {
    const database = new Database(path, { readonly: true, safeIntegers: true, strict: true });
    database.run(`PRAGMA busy_timeout = ${SQLITE_BUSY_MS}`);
    return database;
  } catch (error) {
    throw databaseError(`opening ${path}`, error, path);
  }
}

/**
 * Whether the database's `-wal` file has content, as it does while a process has the database open, and after a crash. An empty
 * file is what another program, or an earlier release, leaves behind on macOS.
 */
export function hasSqliteWal(path: string): boolean {
  return (fs.statSync(`${path}-wal`, { throwIfNoEntry: false })?.size ?? 0) > 0;
}

/** Opens a file that no process has open, without creating SQLite's `-wal` and `-shm` files. Errors are not wrapped. */
export function openSqliteImmutable(path: string): Database {
  return new Database(`${pathToFileURL(path).href}?immutable=1`, constants.SQLITE_OPEN_READONLY | constants.SQLITE_OPEN_URI);
}

/** Creates the directory and syncs the new parents. SQLite syncs only the directory that contains its file. */
function createDirectory(directory: string): void {
  const firstCreated = fs.mkdirSync(directory, { recursive: true, mode: passable(PRIVATE_MODES.directory) });
  if (firstCreated === undefined || !canSyncDirectories(process.platform)) return;
  for (let created = directory; created.length >= firstCreated.length; created = dirname(created)) {
    const parent = fs.openSync(dirname(created), "r");
    try {
      fs.fsyncSync(parent);
    } finally {
      fs.closeSync(parent);
    }
  }
}

/** Returns a warning if the directory may be shared with other hosts. Throws `settings` if it certainly is. */
export function checkFileSystem(directory: string): string | null {
  let table: string;
  try {
    table = fs.readFileSync(MOUNT_TABLE_PATH, "utf8");
  } catch (error) {
    return process.platform === "linux" ? `cannot determine the file system type of ${directory}: ${messageOf(error)}` : null;
  }
  const mount = mountKindOf(table, fs.realpathSync(directory));
  if (mount?.kind === "network") {
    throw new PicoError(
      "settings",
      `cannot use SQLite: ${directory} is on a network file system (${mount.fileSystem}), which would corrupt the database; use a local directory, or Postgres`,
      { folder: directory, fileSystem: mount.fileSystem },
    );
  }
  if (mount?.kind !== "unsure") return null;
  return `${directory} is on ${mount.fileSystem}: SQLite is safe there only if a single host uses the directory and file locks work`;
}
