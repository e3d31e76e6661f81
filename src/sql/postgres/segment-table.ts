/**
 * Segments of write-ahead logs as rows, `pico.wal_segments`. A number is created by its primary key, so that of those who
 * offer it one wins, and the others wait for the outcome. Each call is one statement.
 *
 * Schema and version are apart from those of a command log, which may be in another database.
 */
import { assert } from "../../lib/assert.ts";
import { concatBytes } from "../../lib/bytes.ts";
import type { Clock } from "../../lib/clock.ts";
import { PicoError } from "../../lib/errors.ts";
import type { RegistrationName } from "../../lib/identity/registration.ts";
import { KIB, MIB } from "../../lib/limits.ts";
import { formatPostgresPlace, type PostgresPlace } from "./config.ts";
import { PostgresPool } from "./pool.ts";
import { hasPostgresTable, makePostgresNamespace, POSTGRES_SCHEMA_LOCK, POSTGRES_WAITS_FOR_STANDBY } from "./schema.ts";
import type { PostgresParameter, PostgresSession, PostgresTransaction } from "./session.ts";
import { integer } from "./values.ts";

/** A segment of a WAL is read in parts of this size; what is written at once beyond it is given more time. */
const POSTGRES_PART_BYTES = 512 * KIB;
/** Segments of a WAL that one statement removes, and their bytes; one always goes. */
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
  // What lives for a minute is not worth compressing.
  "ALTER TABLE pico.wal_segments ALTER COLUMN bytes SET STORAGE EXTERNAL",
];

const OF_REGISTRATION = "cluster_id = $1 AND node_id = $2 AND node_epoch = $3";

const INSERT = `
  INSERT INTO pico.wal_segments (cluster_id, node_id, node_epoch, number, is_tombstone, bytes)
  VALUES ($1, $2, $3, $4, $5, $6) ON CONFLICT (cluster_id, node_id, node_epoch, number) DO UPDATE SET number = excluded.number WHERE false
  RETURNING true AS is_created`;

/**
 * From one registration to the next along the primary key: those with millions of segments cost no more than others. The newest
 * number of each comes first, for trims leave it: below may be dead rows that an open transaction keeps.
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
  readonly place: PostgresPlace;
  readonly clusterId: string;
  readonly clock: Clock;
  /** Segments are created also where the server may lose what it committed. */
  readonly isUnsafeAllowed: boolean;
}

export interface SegmentServer {
  /** Segments may be created there. */
  readonly isAdmitted: boolean;
  /** What is committed is on another server, too. */
  readonly waitsForStandby: boolean;
}

export class PostgresSegmentTable {
  /** For messages: `postgres://host:5432/database`. */
  readonly description: string;
  readonly #clusterId: string;
  readonly #isUnsafeAllowed: boolean;
  readonly #pool: PostgresPool;

  constructor({ place, clusterId, clock, isUnsafeAllowed }: PostgresSegmentTableOptions) {
    this.description = formatPostgresPlace(place);
    this.#clusterId = clusterId;
    this.#isUnsafeAllowed = isUnsafeAllowed;
    this.#pool = new PostgresPool({ place, clock });
  }

  /** Of the one that answers now. */
  describeServer(): Promise<SegmentServer> {
    const operation = { name: "connecting", mayCommit: false };
    const text = `SELECT ${POSTGRES_WAITS_FOR_STANDBY} AS waits_for_standby`;
    return this.#pool.run(operation, async (session) => {
      const [row] = await session.query<{ waits_for_standby: boolean }>(operation, text, []);
      return { isAdmitted: this.#admits(session), waitsForStandby: row?.waits_for_standby === true };
    });
  }

  /** Creates the tables, and returns the identity of the cluster's WAL in them, 32 hex digits. Throws `incompatible` for those of a later program. */
  open(): Promise<string> {
    const operation = { name: "opening the WAL", mayCommit: true };
    return this.#pool.run(operation, (session) =>
      session.transaction(operation, "write", async (transaction) => {
        await prepareTables(transaction);
        return prepareIdentity(transaction, this.#clusterId);
      }),
    );
  }

  async #isPrepared(): Promise<boolean> {
    const text = "SELECT to_regclass('pico.wal_schema') IS NOT NULL AS is_there";
    const [row] = await this.#run<{ is_there: boolean }>("looking for a WAL", false, text, []);
    return row?.is_there === true;
  }

  /**
   * False where the number is taken. `unknown_outcome`: it may be, by these very bytes. What is there is locked and left as
   * it is, so that the answer waits for the standbys as an insert would: the one before may have been cut short. Each server is
   * looked at, for another one may have taken over.
   */
  async create(registration: RegistrationName, number: number, bytes: Uint8Array, isTombstone: boolean): Promise<boolean> {
    const operation = { name: "createSegment", mayCommit: true };
    const parameters = [...this.#keyOf(registration), integer(number), isTombstone, bytes];
    const rows = await this.#pool.run(operation, async (session) => {
      if (!this.#admits(session)) {
        // The next one finds out whether that was mended.
        session.end();
        throw new PicoError(
          "database_failed",
          `${operation.name} refused: ${this.description} runs with fsync = off now, and a power cut would lose what is acknowledged; set it to on`,
          { operation: operation.name },
        );
      }
      return bytes.length > POSTGRES_PART_BYTES
        ? session.queryLarge(operation, INSERT, parameters, bytes.length)
        : session.query(operation, INSERT, parameters);
    });
    return rows.length > 0;
  }

  /** None where there is no table yet. */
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

  /** Numbers above `above`, ascending. */
  async list(registration: RegistrationName, above: number): Promise<readonly number[]> {
    const rows = await this.#run<{ number: number }>(
      "listSegments",
      false,
      `SELECT number FROM pico.wal_segments WHERE ${OF_REGISTRATION} AND number > $4 ORDER BY number`,
      [...this.#keyOf(registration), integer(above)],
    );
    return rows.map(({ number }) => number);
  }

  /** In parts, each of which a slow connection brings in time. Null where it is not there, or goes meanwhile. */
  async read(registration: RegistrationName, number: number): Promise<Uint8Array | null> {
    const parts: Uint8Array[] = [];
    for (let length = 0; ; ) {
      const [row] = await this.#run<{ size: number; part: Uint8Array }>(
        "readSegment",
        false,
        `SELECT octet_length(bytes) AS size, substring(bytes FROM $5::integer + 1 FOR ${POSTGRES_PART_BYTES}) AS part
         FROM pico.wal_segments WHERE ${OF_REGISTRATION} AND number = $4`,
        [...this.#keyOf(registration), integer(number), length],
      );
      if (row === undefined) return null;
      if (row.part.length === row.size) return row.part;
      parts.push(row.part);
      length += row.part.length;
      if (length >= row.size) return concatBytes(parts);
    }
  }

  /**
   * Removes the lowest segments above `above` and up to `upTo`, tombstones never, as many as the server manages in time. Returns the
   * highest number removed; null once none was left. `above` spares the walk over those removed before, which anybody's open
   * transaction in the database keeps.
   */
  async trimSome(registration: RegistrationName, above: number, upTo: number): Promise<number | null> {
    const [row] = await this.#run<{ last: number | null }>(
      "trimSegments",
      true,
      `WITH lowest AS (
         SELECT number, octet_length(bytes) AS bytes, sum(octet_length(bytes)) OVER (ORDER BY number) AS bytes_so_far
         FROM pico.wal_segments WHERE ${OF_REGISTRATION} AND NOT is_tombstone AND number > $4 AND number <= $5
         ORDER BY number LIMIT ${POSTGRES_TRIM_ROWS}),
       removed AS (
         DELETE FROM pico.wal_segments WHERE ${OF_REGISTRATION} AND NOT is_tombstone AND number > $4 AND number <= (
           SELECT max(number) FROM lowest WHERE bytes_so_far <= ${POSTGRES_TRIM_BYTES} OR bytes_so_far = bytes)
         RETURNING number)
       SELECT max(number) AS last FROM removed`,
      [...this.#keyOf(registration), integer(above), integer(upTo)],
    );
    return row?.last ?? null;
  }

  close(): Promise<void> {
    return this.#pool.close();
  }

  #admits({ isDurable }: PostgresSession): boolean {
    return isDurable || this.#isUnsafeAllowed;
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
      `the WAL in the database has schema version ${version}, this program reads up to ${POSTGRES_SEGMENTS_VERSION}; use a later program`,
      { version, versionMax: POSTGRES_SEGMENTS_VERSION },
    );
  }
  await makePostgresNamespace(transaction);
  for (const statement of TABLES) await transaction.query(statement);
  await transaction.query("INSERT INTO pico.wal_schema (single, version) VALUES (1, $1)", [POSTGRES_SEGMENTS_VERSION]);
}

/** Under the schema's lock. Programs that do not know the table do not mind it, so it needs no version. */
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
  assert(row !== undefined, "a WAL has its identity");
  return row.identity;
}
