/**
 * Stores WAL segments as rows of `pico.wal_segments`. The primary key ensures that only one concurrent create of a segment
 * number succeeds; the others wait for its outcome. Each call is one statement.
 *
 * These tables are versioned separately from the command log, which may be in another database.
 */

import type { RegistrationName } from "../../../domain/identity/registration.ts";
import { assert } from "../../../lib/assert.ts";
import { concatBytes } from "../../../lib/bytes.ts";
import type { Clock } from "../../../lib/clock.ts";
import { PicoError } from "../../../lib/errors.ts";
import { KIB, MIB } from "../../../lib/units.ts";
import { formatPostgresLocation, type PostgresConfig } from "./config.ts";
import { type DurabilityRisk, describeUnsafeWal } from "./durability.ts";
import { PostgresPool } from "./pool.ts";
import { createPostgresNamespace, hasPostgresTable, POSTGRES_SCHEMA_LOCK, POSTGRES_WAITS_FOR_STANDBY } from "./schema.ts";
import type { PostgresParameter, PostgresSession, PostgresTransaction } from "./session.ts";
import { readStandbys, type Standbys } from "./standbys.ts";
import { readExclusiveLocker, readTableBloat, type TableBloat } from "./table-bloat.ts";
import { integer } from "./values.ts";

/** Segments are read in chunks of this size. Larger writes get a longer timeout. */
export const POSTGRES_CHUNK_BYTES = 512 * KIB;
/** `readSmall` leaves out larger segments, for which a query of their own costs little more. */
export const POSTGRES_SMALL_SEGMENT_BYTES = 64 * KIB;
/** Limits on the segments and bytes deleted per statement. At least one segment is always deleted. */
const POSTGRES_TRIM_ROWS = 100;
const POSTGRES_TRIM_BYTES = 32 * MIB;

export const POSTGRES_SEGMENTS_VERSION = 1;

const TABLES: readonly string[] = [
  `CREATE TABLE pico.wal_schema (
     single integer PRIMARY KEY CHECK (single = 1),
     version integer NOT NULL
   )`,
  `CREATE TABLE pico.wal_segments (
     cluster_id text COLLATE "C" NOT NULL,
     node_id integer NOT NULL,
     node_epoch bigint NOT NULL,
     number bigint NOT NULL,
     is_tombstone boolean NOT NULL,
     bytes bytea NOT NULL,
     PRIMARY KEY (cluster_id, node_id, node_epoch, number)
   )`,
  // Segments are deleted after about a minute, so compression is not worth it.
  "ALTER TABLE pico.wal_segments ALTER COLUMN bytes SET STORAGE EXTERNAL",
];

const REGISTRATION_FILTER = "cluster_id = $1 AND node_id = $2 AND node_epoch = $3";

const INSERT = `
  INSERT INTO pico.wal_segments (cluster_id, node_id, node_epoch, number, is_tombstone, bytes)
  VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT (cluster_id, node_id, node_epoch, number) DO UPDATE SET number = excluded.number WHERE false
  RETURNING true AS is_created`;

/**
 * A skip scan over the primary key, so the cost does not depend on the number of segments. It reads each registration's newest
 * segment first, because trimming deletes from the other end, where an open transaction may keep dead rows.
 */
const LIST_REGISTRATIONS = `
  WITH RECURSIVE found AS (
    (SELECT node_id, node_epoch FROM pico.wal_segments WHERE cluster_id = $1
     ORDER BY node_id DESC, node_epoch DESC, number DESC LIMIT 1)
    UNION ALL
    SELECT next.node_id, next.node_epoch FROM found, LATERAL (
      SELECT node_id, node_epoch FROM pico.wal_segments
      WHERE cluster_id = $1 AND (node_id, node_epoch) < (found.node_id, found.node_epoch)
      ORDER BY node_id DESC, node_epoch DESC, number DESC LIMIT 1) AS next)
  SELECT node_id, node_epoch, (
    SELECT number FROM pico.wal_segments AS segment
    WHERE cluster_id = $1 AND segment.node_id = found.node_id AND segment.node_epoch = found.node_epoch AND NOT is_tombstone
    ORDER BY number DESC LIMIT 1) IS NOT NULL AS has_segments
  FROM found`;

export interface PostgresSegmentTableOptions {
  readonly config: PostgresConfig;
  readonly clusterId: string;
  readonly clock: Clock;
  /** Allows creating segments on a server that may lose committed data. */
  readonly isUnsafeAllowed: boolean;
}

export interface SegmentServer {
  /** Why no segment may be created on this server. Null if commits are durable, or the risk has been accepted. */
  readonly unacceptedRisk: DurabilityRisk | null;
  /** Whether commits are replicated synchronously. */
  readonly waitsForStandby: boolean;
}

export class PostgresSegmentTable {
  /** For messages: `postgres://host:5432/database`. */
  readonly description: string;
  readonly #clusterId: string;
  readonly #isUnsafeAllowed: boolean;
  readonly #pool: PostgresPool;

  constructor({ config, clusterId, clock, isUnsafeAllowed }: PostgresSegmentTableOptions) {
    this.description = formatPostgresLocation(config);
    this.#clusterId = clusterId;
    this.#isUnsafeAllowed = isUnsafeAllowed;
    this.#pool = new PostgresPool({ config, clock });
  }

  /** See `PostgresPool.connectionChanges`. */
  get connectionChanges(): number {
    return this.#pool.connectionChanges;
  }

  /** Describes the server that currently accepts our connections. */
  describeServer(): Promise<SegmentServer> {
    const operation = { name: "connecting", mayCommit: false };
    const text = `SELECT ${POSTGRES_WAITS_FOR_STANDBY} AS waits_for_standby`;
    return this.#pool.run(operation, async (session): Promise<SegmentServer> => {
      const [row] = await session.query<{ waits_for_standby: boolean }>(operation, text, []);
      return { unacceptedRisk: this.#unacceptedRisk(session), waitsForStandby: row?.waits_for_standby === true };
    });
  }

  /**
   * Creates the tables and returns the identity of this cluster's WAL (32 hex digits). Throws `incompatible` if their version
   * is newer than this program's.
   */
  open(): Promise<string> {
    const operation = { name: "opening the WAL", mayCommit: true };
    return this.#pool.run(operation, (session) =>
      session.transaction(operation, "write", async (transaction) => {
        await prepareTables(transaction);
        return prepareIdentity(transaction, this.#clusterId);
      }),
    );
  }

  /** Returns the identity that `open` would, or null if there is none yet. Creates nothing. */
  async identity(): Promise<string | null> {
    const name = "reading the WAL's identity";
    const tables = await this.#run(name, false, "SELECT 1 WHERE to_regclass('pico.wal_identities') IS NOT NULL", []);
    if (tables.length === 0) return null;
    const text = "SELECT identity FROM pico.wal_identities WHERE cluster_id = $1";
    const [row] = await this.#run<{ identity: string }>(name, false, text, [this.#clusterId]);
    return row?.identity ?? null;
  }

  async #isPrepared(): Promise<boolean> {
    const text = "SELECT to_regclass('pico.wal_schema') IS NOT NULL AS is_there";
    const [row] = await this.#run<{ is_there: boolean }>("checking for a WAL", false, text, []);
    return row?.is_there === true;
  }

  /**
   * Returns false if the number exists. After `unknown_outcome`, it may exist with these bytes. An existing row is locked but
   * not changed, so that the result waits for the standbys as an insert would; the earlier insert's wait may have been
   * cancelled. Durability is checked on every call, because another server may have become the primary.
   */
  async create(registration: RegistrationName, number: number, bytes: Uint8Array, isTombstone: boolean): Promise<boolean> {
    const operation = { name: "createSegment", mayCommit: true };
    const parameters = [...this.#keyOf(registration), integer(number), isTombstone, bytes];
    const rows = await this.#pool.run(operation, async (session) => {
      const risk = this.#unacceptedRisk(session);
      if (risk !== null) {
        // End the session, so that the next call reconnects and sees whether the setting was fixed.
        session.end();
        const message = `${operation.name} rejected: ${describeUnsafeWal(this.description, risk)}`;
        throw new PicoError("database_failed", message, { operation: operation.name });
      }
      return bytes.length > POSTGRES_CHUNK_BYTES
        ? session.queryLarge(operation, INSERT, parameters, bytes.length)
        : session.query(operation, INSERT, parameters);
    });
    return rows.length > 0;
  }

  async createCopyMark(registration: RegistrationName, bytes: Uint8Array): Promise<void> {
    await this.#run("createCopyMark", true, INSERT, [...this.#copyMarkKeyOf(registration), integer(0), true, bytes]);
  }

  async readCopyMark(registration: RegistrationName): Promise<Uint8Array | null> {
    const text = `SELECT bytes FROM pico.wal_segments WHERE ${REGISTRATION_FILTER}`;
    const [row] = await this.#run<{ bytes: Uint8Array }>("readCopyMark", false, text, this.#copyMarkKeyOf(registration));
    return row?.bytes ?? null;
  }

  /** A mark is a row under an id that no cluster can have, so that no release takes it for a segment. */
  #copyMarkKeyOf({ nodeId, nodeEpoch }: RegistrationName): PostgresParameter[] {
    return [`${this.#clusterId}/copy`, integer(nodeId), integer(nodeEpoch)];
  }

  /** Returns an empty list if the table does not exist yet. */
  async registrations(): Promise<readonly (RegistrationName & { readonly hasSegments: boolean })[]> {
    if (!(await this.#isPrepared())) return [];
    const rows = await this.#run<{ node_id: number; node_epoch: number; has_segments: boolean }>(
      "listRegistrations",
      false,
      LIST_REGISTRATIONS,
      [this.#clusterId],
    );
    return rows.map((row) => ({ nodeId: row.node_id, nodeEpoch: row.node_epoch, hasSegments: row.has_segments }));
  }

  /** Returns the segment numbers greater than `above`, in ascending order. */
  async list(registration: RegistrationName, above: number, { skipsTombstones = false } = {}): Promise<readonly number[]> {
    const kindFilter = skipsTombstones ? "AND NOT is_tombstone" : "";
    const rows = await this.#run<{ number: number }>(
      "listSegments",
      false,
      `SELECT number FROM pico.wal_segments WHERE ${REGISTRATION_FILTER} AND number > $4 ${kindFilter} ORDER BY number`,
      [...this.#keyOf(registration), integer(above)],
    );
    return rows.map(({ number }) => number);
  }

  /**
   * Reads in chunks, so that each arrives within the timeout on a slow connection. Returns null if the segment is missing or
   * is deleted during the read.
   */
  async read(registration: RegistrationName, number: number): Promise<Uint8Array | null> {
    const chunks: Uint8Array[] = [];
    for (let length = 0; ; ) {
      const [row] = await this.#run<{ size: number; part: Uint8Array }>(
        "readSegment",
        false,
        `SELECT octet_length(bytes) AS size, substring(bytes FROM $5::integer + 1 FOR ${POSTGRES_CHUNK_BYTES}) AS part
         FROM pico.wal_segments WHERE ${REGISTRATION_FILTER} AND number = $4`,
        [...this.#keyOf(registration), integer(number), length],
      );
      if (row === undefined) return null;
      if (row.part.length === row.size) return row.part;
      chunks.push(row.part);
      length += row.part.length;
      if (length >= row.size) return concatBytes(chunks);
    }
  }

  /** Returns the lowest small segments in `[first, last]`, in ascending order. Together they are no larger than a chunk of `read`. */
  readSmall(
    registration: RegistrationName,
    first: number,
    last: number,
  ): Promise<readonly { readonly number: number; readonly bytes: Uint8Array }[]> {
    return this.#run(
      "readSegments",
      false,
      `SELECT number, bytes FROM (
         SELECT number, bytes, sum(octet_length(bytes)) OVER (ORDER BY number ROWS UNBOUNDED PRECEDING) AS bytes_so_far
         FROM pico.wal_segments
         WHERE ${REGISTRATION_FILTER} AND number BETWEEN $4 AND $5 AND octet_length(bytes) <= ${POSTGRES_SMALL_SEGMENT_BYTES}) AS small
       WHERE bytes_so_far <= ${POSTGRES_CHUNK_BYTES} ORDER BY number`,
      [...this.#keyOf(registration), integer(first), integer(last)],
    );
  }

  /**
   * Deletes one chunk of the lowest segments in `(above, upTo]`, except tombstones. Returns the highest number deleted, or
   * null if none was left. `above` avoids scanning previously deleted rows, which any open transaction keeps from being
   * vacuumed.
   */
  async trimChunk(registration: RegistrationName, above: number, upTo: number): Promise<number | null> {
    const [row] = await this.#run<{ last: number | null }>(
      "trimSegments",
      true,
      `WITH lowest AS (
         SELECT number, octet_length(bytes) AS bytes, sum(octet_length(bytes)) OVER (ORDER BY number) AS bytes_so_far
         FROM pico.wal_segments WHERE ${REGISTRATION_FILTER} AND NOT is_tombstone AND number > $4 AND number <= $5
         ORDER BY number LIMIT ${POSTGRES_TRIM_ROWS}),
       removed AS (
         DELETE FROM pico.wal_segments WHERE ${REGISTRATION_FILTER} AND NOT is_tombstone AND number > $4 AND number <= (
           SELECT max(number) FROM lowest WHERE bytes_so_far <= ${POSTGRES_TRIM_BYTES} OR bytes_so_far = bytes)
         RETURNING number)
       SELECT max(number) AS last FROM removed`,
      [...this.#keyOf(registration), integer(above), integer(upTo)],
    );
    return row?.last ?? null;
  }

  standbys(): Promise<Standbys> {
    return this.#pool.run({ name: "standbys", mayCommit: false }, readStandbys);
  }

  /** Returns null if the table does not exist yet. */
  measure(): Promise<TableBloat | null> {
    return this.#pool.run({ name: "measure", mayCommit: false }, readTableBloat);
  }

  exclusiveLocker(): Promise<number | null> {
    return this.#pool.run({ name: "exclusiveLocker", mayCommit: false }, readExclusiveLocker);
  }

  close(): Promise<void> {
    return this.#pool.close();
  }

  #unacceptedRisk({ durabilityRisk }: PostgresSession): DurabilityRisk | null {
    return this.#isUnsafeAllowed ? null : durabilityRisk;
  }

  #keyOf({ nodeId, nodeEpoch }: RegistrationName): readonly [string, number, number] {
    return [this.#clusterId, integer(nodeId), integer(nodeEpoch)];
  }

  #run<Row>(name: string, mayCommit: boolean, text: string, parameters: readonly PostgresParameter[]): Promise<readonly Row[]> {
    const operation = { name, mayCommit };
    return this.#pool.run(operation, (session) => session.query<Row>(operation, text, parameters));
  }
}

async function prepareTables(transaction: PostgresTransaction): Promise<void> {
  await transaction.query(`SELECT pg_advisory_xact_lock(${POSTGRES_SCHEMA_LOCK})`);
  if (await hasPostgresTable(transaction, "wal_schema")) {
    const [schema] = await transaction.query<{ version: number }>("SELECT version FROM pico.wal_schema");
    const version = schema?.version ?? 0;
    if (version <= POSTGRES_SEGMENTS_VERSION) return;
    throw new PicoError(
      "incompatible",
      `the WAL in the database has schema version ${version}, but this program supports up to ${POSTGRES_SEGMENTS_VERSION}; upgrade PicoMQ`,
      { version, versionMax: POSTGRES_SEGMENTS_VERSION },
    );
  }
  await createPostgresNamespace(transaction);
  for (const statement of TABLES) await transaction.query(statement);
  await transaction.query("INSERT INTO pico.wal_schema (single, version) VALUES (1, $1)", [POSTGRES_SEGMENTS_VERSION]);
}

/** The caller must hold the schema lock. The table needs no schema version, because programs that do not know it ignore it. */
async function prepareIdentity(transaction: PostgresTransaction, clusterId: string): Promise<string> {
  if (!(await hasPostgresTable(transaction, "wal_identities"))) {
    await transaction.query(`CREATE TABLE pico.wal_identities (cluster_id text COLLATE "C" PRIMARY KEY, identity text NOT NULL)`);
  }
  await transaction.query(
    "INSERT INTO pico.wal_identities (cluster_id, identity) VALUES ($1, replace(gen_random_uuid()::text, '-', '')) ON CONFLICT DO NOTHING",
    [clusterId],
  );
  const [row] = await transaction.query<{ identity: string }>("SELECT identity FROM pico.wal_identities WHERE cluster_id = $1", [
    clusterId,
  ]);
  assert(row !== undefined, "the WAL identity row exists");
  return row.identity;
}
