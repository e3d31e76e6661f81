/**
 * A SQLite file that a restore creates. The database is built in a temporary file next to it, and gets its name once it is complete. An
 * interrupted restore leaves that file and its lock file for the next one to reuse. The lock allows one restore per path at a time, and
 * is released if the process dies.
 */
import fs from "node:fs/promises";
import { dirname } from "node:path";
import { PRIVATE_MODES, passable } from "../../../io/file-modes.ts";
import { checkFileSystem } from "../../../io/sql/sqlite/open.ts";
import { SqliteStore } from "../../../io/sql/sqlite/sqlite-store.ts";
import { durableMkdir, syncDirectory } from "../../../io/storage/file/durable-mkdir.ts";
import { withFileErrors } from "../../../io/storage/file/errors.ts";
import { isMissingOrEmpty, statPath } from "../../../io/storage/file/path-info.ts";
import { ProcessLock } from "../../../io/storage/file/process-lock.ts";
import type { Clock } from "../../../lib/clock.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";

/** The suffixes of a SQLite database file and its companion files. */
const COMPANIONS = ["", "-wal", "-shm", "-journal"];

export class NewDatabaseFile {
  #isPublished = false;

  private constructor(
    private readonly path: string,
    private readonly lock: ProcessLock,
  ) {}

  /** Throws `settings` if the database already exists or cannot be on that file system, and `locked` if another restore is creating it. */
  static async lock(path: string): Promise<NewDatabaseFile> {
    await assertAbsent(path);
    const lock = await lockTarget(path);
    try {
      // The previous lock holder may have finished its restore in the meantime.
      await assertAbsent(path);
    } catch (error) {
      lock.release();
      throw error;
    }
    return new NewDatabaseFile(path, lock);
  }

  /** Returns an empty database, which the caller must close before `publish`. */
  async open({ clock, log }: { readonly clock: Clock; readonly log: Logger }): Promise<SqliteStore> {
    const path = unfinishedPath(this.path);
    await removeDatabase(path);
    return new SqliteStore({ path, clock, onWarning: (message) => log.warn(message) });
  }

  async publish(): Promise<void> {
    await publishDatabase(unfinishedPath(this.path), this.path);
    this.#isPublished = true;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    const { lock } = this;
    lock.release();
    // The database itself now stops the next restore. If the lock file were deleted any earlier, two restores could lock different files.
    if (this.#isPublished) await withFileErrors("remove", lock.path, () => fs.rm(lock.path, { force: true }));
  }
}

export function lockPathOf(path: string): string {
  return `${unfinishedPath(path)}-lock`;
}

async function lockTarget(path: string): Promise<ProcessLock> {
  await withFileErrors("make", dirname(path), () => durableMkdir(dirname(path), passable(PRIVATE_MODES.directory)));
  // The database is opened only at the end of a copy, which may take hours.
  checkFileSystem(dirname(path));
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

export function unfinishedPath(path: string): string {
  return `${path}.unfinished`;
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
