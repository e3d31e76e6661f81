/**
 * Inspects a database file for diagnostics without changing anything: schema version, last write and page integrity.
 *
 * If the `-wal` and `-shm` files exist, the database is read through them, as in a backup, which never blocks a writer. If
 * they do not, it is opened as immutable so that SQLite does not create them; files owned by another user would lock the node
 * out. If only `-wal` exists, neither approach works and the file is not inspected.
 */
import { Database } from "bun:sqlite";
import fs from "node:fs";
import { MIB } from "../../../lib/units.ts";
import type { MetadataReader } from "../sql-store.ts";
import { SQLITE_BUSY_MS } from "./limits.ts";
import { hasSqliteWal, openSqliteImmutable } from "./open.ts";
import { SqliteSnapshotCursor } from "./snapshot.ts";
import { SqliteStatements } from "./statements.ts";
import { toNumber } from "./transaction.ts";

/** Larger files skip the integrity check, which would be slow and would keep SQLite from checkpointing its WAL. */
const CHECKED_BYTES_MAX = 64 * MIB;

export interface SqliteInspection {
  readonly sizeBytes: number;
  /** Null if the file is not a PicoMQ database. */
  readonly schemaVersion: number | null;
  /** The 32 hex digits chosen when the database was created, or null if it is not a PicoMQ database. */
  readonly clusterIdentity: string | null;
  /** Whether the schema exists but the log has never had a row. */
  readonly isEmpty: boolean;
  /** The timestamp of the newest log row, by its writer's clock, or null if there is none. */
  readonly lastWriteMs: number | null;
  /** The problem that SQLite's integrity check found. Empty if there is none, and null if the file was not checked. */
  readonly corruption: string | null;
}

/** Returns null if the file cannot be read without creating another file. SQLite and file system errors are not wrapped. */
export function inspectSqliteFile(path: string): SqliteInspection | null {
  const sizeBytes = fs.statSync(path).size;
  const database = openWithoutChanges(path);
  if (database === null) return null;
  try {
    database.run(`PRAGMA busy_timeout = ${SQLITE_BUSY_MS}`);
    const isPicoDatabase = database.query("SELECT 1 FROM sqlite_schema WHERE name = 'pico_schema'").get() !== null;
    if (!isPicoDatabase)
      return { sizeBytes, schemaVersion: null, clusterIdentity: null, isEmpty: false, lastWriteMs: null, corruption: null };
    return {
      sizeBytes,
      schemaVersion: readVersion(database),
      clusterIdentity: database.query<{ id: string }, []>("SELECT cluster_identity AS id FROM pico_schema").get()?.id ?? null,
      isEmpty: readIsEmpty(database),
      lastWriteMs: readLastWrite(database),
      corruption: checkIntegrity(database, sizeBytes),
    };
  } finally {
    database.close();
  }
}

/** Calls `read` with a reader of the file, which stays unchanged. Returns null, and throws, as `inspectSqliteFile` does. */
export async function readSqliteFile<T>(path: string, read: (reader: MetadataReader) => Promise<T>): Promise<T | null> {
  const database = openWithoutChanges(path);
  if (database === null) return null;
  try {
    database.run(`PRAGMA busy_timeout = ${SQLITE_BUSY_MS}`);
    const statements = new SqliteStatements(database, () => Date.now());
    return await read({
      description: `sqlite:${path}`,
      readLog: async (after, limit) => statements.readLog(after, limit),
      rowIdAt: async (index) => statements.rowIdAt(index),
      readHeartbeats: async () => statements.readHeartbeats(),
      readSnapshot: async (onRows) => {
        const cursor = new SqliteSnapshotCursor(database);
        try {
          for (let rows = cursor.next(); rows.length > 0; rows = cursor.next()) await onRows(rows, cursor.head);
          return cursor.head;
        } finally {
          cursor.close();
        }
      },
    });
  } finally {
    database.close();
  }
}

function openWithoutChanges(path: string): Database | null {
  if (hasSqliteWal(path))
    return fs.existsSync(`${path}-shm`) ? new Database(path, { readonly: true, safeIntegers: true, strict: true }) : null;
  return openSqliteImmutable(path);
}

function readVersion(database: Database): number | null {
  const version = database.query<{ version: bigint | number }, []>("SELECT version FROM pico_schema").get()?.version;
  return version === undefined ? null : toNumber(BigInt(version));
}

/** A truncated log keeps its head. */
function readIsEmpty(database: Database): boolean {
  return database.query("SELECT 1 FROM log_head WHERE head = 0").get() !== null;
}

function readLastWrite(database: Database): number | null {
  const atMs = database.query<{ at_ms: bigint | number }, []>("SELECT at_ms FROM log ORDER BY log_index DESC LIMIT 1").get()?.at_ms;
  return atMs === undefined ? null : toNumber(BigInt(atMs));
}

function checkIntegrity(database: Database, sizeBytes: number): string | null {
  if (sizeBytes > CHECKED_BYTES_MAX) return null;
  const result = database.query<{ quick_check: string }, []>("PRAGMA quick_check(1)").get()?.quick_check ?? "no result";
  return result === "ok" ? "" : result;
}
