/**
 * Transactions and error mapping for a `bun:sqlite` connection. Bodies must be synchronous, because the transaction would
 * commit at the first await.
 */
import { type Database, SQLiteError } from "bun:sqlite";
import { assert, InvariantError } from "../../../lib/assert.ts";
import { messageOf, PicoError } from "../../../lib/errors.ts";

/**
 * Takes the write lock, runs `body` and commits. On any error it rolls back and throws `storage_full`, `database_failed`,
 * `corrupt` or the body's error. Throws `unknown_outcome` only if the commit failed and may still have reached the disk.
 */
export function runWrite<T>(database: Database, operation: string, body: () => T): T {
  const result = runUncommitted(database, operation, "BEGIN IMMEDIATE", body);
  try {
    database.query("COMMIT").run();
  } catch (error) {
    rollBack(database);
    throw commitError(operation, error, database.filename);
  }
  return result;
}

/** Runs `body` on one consistent state of the database. */
export function runRead<T>(database: Database, operation: string, body: () => T): T {
  const result = runUncommitted(database, operation, "BEGIN", body);
  rollBack(database);
  return result;
}

/** Maps the error of an operation that certainly changed nothing. Returns `corrupt` if SQLite reports corruption in the file at `path`. */
export function databaseError(operation: string, error: unknown, path: string): Error {
  if (error instanceof PicoError || error instanceof InvariantError) return error;
  const sqlite = sqliteCodeOf(error);
  if (sqlite === "SQLITE_NOTADB" || sqlite?.startsWith("SQLITE_CORRUPT")) {
    return new PicoError(
      "corrupt",
      `${path} is corrupt or not a database: ${messageOf(error)}; restore it from a backup`,
      { where: path, operation, hasRemedy: true },
      error,
    );
  }
  const isFull = sqlite === "SQLITE_FULL";
  const advice = isFull ? "; free space" : sqlite === "SQLITE_BUSY" ? "; another process holds the database" : "";
  return new PicoError(
    isFull ? "storage_full" : "database_failed",
    `${operation} failed in SQLite: ${messageOf(error)}${advice}`,
    { operation, sqlite },
    error,
  );
}

/** Converts an integer for binding. From 2^51, a plain number may be bound as a float. */
export function integer(value: number): bigint {
  assert(Number.isSafeInteger(value), `${value} is a safe integer`);
  return BigInt(value);
}

/** Converts an integer column to a number. Throws `corrupt` above 2^53. */
export function toNumber(value: bigint): number {
  const number = Number(value);
  if (!Number.isSafeInteger(number)) {
    throw new PicoError("corrupt", `the database contains the number ${value}, which exceeds 2^53`, { where: "sqlite" });
  }
  return number;
}

function runUncommitted<T>(database: Database, operation: string, begin: string, body: () => T): T {
  try {
    // A failed rollback leaves its transaction open, and no new one can begin until it is closed.
    rollBack(database);
    database.query(begin).run();
    return body();
  } catch (error) {
    rollBack(database);
    throw databaseError(operation, error, database.filename);
  }
}

/** Rolls back the open transaction, if any. A failed rollback is retried before the next transaction. */
function rollBack(database: Database): void {
  if (!database.inTransaction) return;
  try {
    database.query("ROLLBACK").run();
  } catch {
    // SQLite rolled back by itself, or the next begin reports the failure.
  }
}

/**
 * A commit writes a final frame to the SQLite WAL and then syncs. If the frame could not be written, the commit did not
 * happen. If the sync failed, the frame may still be found after a restart.
 */
function commitError(operation: string, error: unknown, path: string): Error {
  const sqlite = sqliteCodeOf(error);
  if (sqlite === "SQLITE_FULL" || sqlite === "SQLITE_BUSY") return databaseError(operation, error, path);
  return new PicoError(
    "unknown_outcome",
    `${operation} may have taken effect: SQLite failed to commit: ${messageOf(error)}`,
    { operation, sqlite },
    error,
  );
}

function sqliteCodeOf(error: unknown): string | null {
  return error instanceof SQLiteError ? (error.code ?? null) : null;
}
