/**
 * An exclusive lock on a path, held until it is released or the process exits. It has no timeout and survives a pause.
 * `node:fs` has no file locks, so this uses the OS lock that SQLite takes for an exclusive transaction. Nothing is ever
 * written to that database.
 *
 * POSIX locks belong to the process, so opening and closing the lock file anywhere else in the holding process drops the lock.
 * The holder's process id is therefore stored in a separate file.
 */
import { Database, SQLiteError } from "bun:sqlite";
import fs from "node:fs";
import { PicoError } from "../../../lib/errors.ts";
import { errnoOf, fileError } from "./errors.ts";

const HOLDER_SUFFIX = ".holder";
/** Outlasts the brief shared lock of `findLockHolder` in another process. */
const ACQUIRE_WAIT_MS = 100;

/** The process that last acquired a lock. */
export interface LockHolder {
  readonly processId: number;
  /** True if it still holds the lock. */
  readonly isAlive: boolean;
}

/** Keeps held locks reachable. Garbage collection would otherwise close the database and drop the lock. */
const heldLocks = new Set<ProcessLock>();

export class ProcessLock {
  readonly path: string;
  readonly #database: Database;
  #isHeld = true;

  private constructor(path: string, database: Database) {
    this.path = path;
    this.#database = database;
  }

  /**
   * Takes the lock if it is free. Throws `locked`, with the holder's process id in the detail `holder` if it is known, or
   * `storage_failed` if the directory is missing or not writable.
   */
  static acquire(path: string): ProcessLock {
    let database: Database | null = null;
    try {
      database = new Database(path, { create: true, readwrite: true });
      database.run(`PRAGMA busy_timeout = ${ACQUIRE_WAIT_MS}`);
      database.run("BEGIN EXCLUSIVE");
      recordHolder(path);
      const lock = new ProcessLock(path, database);
      heldLocks.add(lock);
      return lock;
    } catch (error) {
      database?.close();
      throw isBusy(error) ? lockedError(path, error) : fileError("lock", path, null, error);
    }
  }

  /** Releases the lock. Idempotent. The lock file is not deleted, so that two processes can never lock different files at this path. */
  release(): void {
    if (!this.#isHeld) return;
    this.#isHeld = false;
    heldLocks.delete(this);
    fs.rmSync(this.path + HOLDER_SUFFIX, { force: true });
    this.#database.close();
  }
}

/**
 * Returns null if the lock was released cleanly or never acquired. Changes no file. It asks the lock itself, because a process id
 * may have been reused, and means another process outside the holder's container.
 */
export function findLockHolder(path: string): LockHolder | null {
  const processId = readHolder(path);
  if (processId === null) return null;
  try {
    using database = new Database(path, { readonly: true });
    database.run("PRAGMA schema_version");
    return { processId, isAlive: false };
  } catch (error) {
    // A user who may not read the lock file has only the process id to go by.
    return { processId, isAlive: isBusy(error) || (fs.existsSync(path) && isRunning(processId)) };
  }
}

function isRunning(processId: number): boolean {
  try {
    process.kill(processId, 0);
    return true;
  } catch (error) {
    return errnoOf(error) === "EPERM";
  }
}

/** Records the process id, which is used only in messages. The lock works without it, for example on a full disk. */
function recordHolder(path: string): void {
  try {
    fs.writeFileSync(path + HOLDER_SUFFIX, `${process.pid}\n`);
  } catch {
    // The error message then says "another process".
  }
}

function isBusy(error: unknown): boolean {
  return error instanceof SQLiteError && (error.code ?? "").startsWith("SQLITE_BUSY");
}

function lockedError(path: string, cause: unknown): PicoError {
  const holder = readHolder(path);
  const holderName = holder === null ? "another process" : `process ${holder}`;
  return new PicoError("locked", `${holderName} holds ${path}; stop it, or choose another directory`, { path, holder }, cause);
}

/** Returns null if the holder has not recorded its id yet, or if the file is unreadable. */
function readHolder(path: string): number | null {
  try {
    const holder = Number(fs.readFileSync(path + HOLDER_SUFFIX, "utf8"));
    return Number.isSafeInteger(holder) && holder > 0 ? holder : null;
  } catch {
    // The lock is held even though its holder is unknown.
    return null;
  }
}
