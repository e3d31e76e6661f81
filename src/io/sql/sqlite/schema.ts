/**
 * The SQLite tables. They are `STRICT`, so columns reject values of other types, and integers are signed 64-bit. Single-row
 * tables have the primary key `only`, which is always 1.
 *
 * One version number covers the whole schema. A program rejects a higher version before it writes anything.
 */
import type { Database } from "bun:sqlite";
import { PicoError } from "../../../lib/errors.ts";
import { toNumber } from "./transaction.ts";

export const SQLITE_SCHEMA_VERSION = 1;

const TABLES: readonly string[] = [
  `CREATE TABLE pico_schema (
     only INTEGER PRIMARY KEY CHECK (only = 1),
     version INTEGER NOT NULL,
     cluster_identity TEXT NOT NULL
   ) STRICT`,
  // Stored separately from the rows, so that indexes continue after the log is truncated.
  `CREATE TABLE log_head (
     only INTEGER PRIMARY KEY CHECK (only = 1),
     head INTEGER NOT NULL
   ) STRICT`,
  `CREATE TABLE log (
     log_index INTEGER PRIMARY KEY,
     at_ms INTEGER NOT NULL,
     row_id TEXT NOT NULL,
     node_id INTEGER NOT NULL,
     node_epoch INTEGER NOT NULL,
     batch INTEGER NOT NULL,
     payload BLOB NOT NULL,
     UNIQUE (node_id, node_epoch, batch)
   ) STRICT`,
  // The sum is an unsigned 64-bit number, in hex because SQLite has only signed ones.
  `CREATE TABLE snapshot_head (
     only INTEGER PRIMARY KEY CHECK (only = 1),
     snapshot_index INTEGER NOT NULL,
     row_id TEXT NOT NULL,
     row_count INTEGER NOT NULL,
     row_sum TEXT NOT NULL
   ) STRICT`,
  `CREATE TABLE snapshot_rows (
     key TEXT PRIMARY KEY,
     value BLOB NOT NULL
   ) STRICT, WITHOUT ROWID`,
  `CREATE TABLE lease (
     only INTEGER PRIMARY KEY CHECK (only = 1),
     node_id INTEGER,
     node_epoch INTEGER,
     term INTEGER NOT NULL,
     expires_at_ms INTEGER NOT NULL
   ) STRICT`,
  // A removed row is hidden but kept, to reject late heartbeats, until a later incarnation of the node has a row.
  `CREATE TABLE heartbeats (
     node_id INTEGER NOT NULL,
     node_epoch INTEGER NOT NULL,
     counter INTEGER NOT NULL,
     applied_index INTEGER NOT NULL,
     recovering_node_id INTEGER,
     recovering_node_epoch INTEGER,
     load TEXT NOT NULL,
     is_marked INTEGER NOT NULL,
     is_removed INTEGER NOT NULL,
     PRIMARY KEY (node_id, node_epoch)
   ) STRICT, WITHOUT ROWID`,
];

/** This table needs no schema version, because programs that do not know it ignore it. */
const SECRET_TABLE = `CREATE TABLE IF NOT EXISTS cluster_secret (
     only INTEGER PRIMARY KEY CHECK (only = 1),
     secret TEXT NOT NULL
   ) STRICT`;

/** Returns null if no secret has been stored yet. */
export function readSqliteSecret(database: Database): string | null {
  if (database.query("SELECT 1 FROM sqlite_schema WHERE name = 'cluster_secret'").get() === null) return null;
  return database.query<{ secret: string }, []>("SELECT secret FROM cluster_secret").get()?.secret ?? null;
}

/** Stores `fresh` unless a secret exists, and returns the stored secret. Runs in the caller's transaction. */
export function createSqliteSecret(database: Database, fresh: string): string {
  database.run(SECRET_TABLE);
  database.run("INSERT INTO cluster_secret (only, secret) VALUES (1, ?) ON CONFLICT DO NOTHING", [fresh]);
  return readSqliteSecret(database) ?? fresh;
}

/**
 * Creates the tables in a new database, within the caller's transaction, and returns the database's cluster identity. Throws
 * `incompatible` if the schema is newer than this program's.
 */
export function prepareSqliteSchema(database: Database, clusterIdentity: string): string {
  const isFresh = database.query("SELECT 1 FROM sqlite_schema WHERE name = 'pico_schema'").get() === null;
  if (isFresh) {
    for (const table of TABLES) database.run(table);
    database.run("INSERT INTO pico_schema (only, version, cluster_identity) VALUES (1, ?, ?)", [SQLITE_SCHEMA_VERSION, clusterIdentity]);
    database.run("INSERT INTO log_head (only, head) VALUES (1, 0)");
    database.run("INSERT INTO snapshot_head (only, snapshot_index, row_id, row_count, row_sum) VALUES (1, 0, '', 0, '0')");
    database.run("INSERT INTO lease (only, term, expires_at_ms) VALUES (1, 0, 0)");
    return clusterIdentity;
  }
  return readSqliteIdentity(database);
}

/** Returns the cluster identity of an existing database. Throws `incompatible` if the schema is newer than this program's. */
export function readSqliteIdentity(database: Database): string {
  const schema = database
    .query<{ version: bigint; cluster_identity: string }, []>("SELECT version, cluster_identity FROM pico_schema")
    .get();
  if (schema === null) throw new PicoError("corrupt", "the pico_schema table is empty", { where: "pico_schema" });
  const version = toNumber(schema.version);
  if (version > SQLITE_SCHEMA_VERSION) {
    throw new PicoError(
      "incompatible",
      `the database has schema version ${version}, but this program supports up to ${SQLITE_SCHEMA_VERSION}; upgrade PicoMQ`,
      { version, versionMax: SQLITE_SCHEMA_VERSION },
    );
  }
  return schema.cluster_identity;
}
