/**
 * The Postgres tables and functions, all in the schema `pico`. Single-row tables have the primary key `single`, which is
 * always 1.
 *
 * Operations that lock out other nodes are functions, so the server runs them from the first lock to the commit without
 * waiting for the client. A node that froze or was partitioned between two statements would otherwise block all others. Each
 * statement in a function sees everything committed before it, so a read after taking a lock is current.
 *
 * One version number covers the whole schema. A program rejects a higher version before it writes anything. A later version
 * may add tables, columns and functions, but must keep those that older nodes use.
 */
import { PicoError } from "../../../lib/errors.ts";
import type { PostgresTransaction } from "./session.ts";

export const POSTGRES_SCHEMA_VERSION = 1;

/** Each insert sends its index on this channel, unless the server's notification queue usage exceeds `NOTIFY_USAGE_MAX`. */
export const POSTGRES_LOG_CHANNEL = "pico_log";
const NOTIFY_USAGE_MAX = 0.9;

/** Advisory lock keys, which are scoped to one database. The first number is "pico" in ASCII. */
export const POSTGRES_SCHEMA_LOCK = "1885954927, 1";
/** Heartbeats take this lock shared; a fence takes it exclusively. */
const HEARTBEATS_LOCK = "1885954927, 2";

/** An SQL expression that is true if this session's commits wait for a standby. */
export const POSTGRES_WAITS_FOR_STANDBY =
  "current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') <> 'local'";

const TABLES: readonly string[] = [
  `CREATE TABLE pico.pico_schema (
     single integer PRIMARY KEY CHECK (single = 1),
     version integer NOT NULL,
     cluster_identity text NOT NULL
   )`,
  // Each insert locks this row, which serializes inserts. The row is never updated, because every insert would have to skip its dead
  // versions while any open transaction blocks vacuum. An advisory lock would not do: a row lock writes to the Postgres WAL, which
  // makes a retried batch wait for the standbys before it returns `exists`.
  "CREATE TABLE pico.log_lock (single integer PRIMARY KEY CHECK (single = 1))",
  // The newest row is the head, and is never truncated.
  `CREATE TABLE pico.log (
     log_index bigint PRIMARY KEY,
     at_ms bigint NOT NULL,
     row_id text NOT NULL,
     node_id integer NOT NULL,
     node_epoch bigint NOT NULL,
     batch bigint NOT NULL,
     payload bytea NOT NULL,
     UNIQUE (node_id, node_epoch, batch)
   )`,
  // The sum is an unsigned 64-bit number, in hex because Postgres has only signed ones.
  `CREATE TABLE pico.snapshot_head (
     single integer PRIMARY KEY CHECK (single = 1),
     snapshot_index bigint NOT NULL,
     row_id text NOT NULL,
     row_count bigint NOT NULL,
     row_sum text NOT NULL
   )`,
  `CREATE TABLE pico.snapshot_rows (
     key text COLLATE "C" PRIMARY KEY,
     value bytea NOT NULL
   )`,
  `CREATE TABLE pico.lease (
     single integer PRIMARY KEY CHECK (single = 1),
     node_id integer,
     node_epoch bigint,
     term bigint NOT NULL,
     expires_at_ms bigint NOT NULL
   )`,
  // A removed row is hidden but kept, to reject late heartbeats, until a later incarnation of the node has a row.
  `CREATE TABLE pico.heartbeats (
     node_id integer NOT NULL,
     node_epoch bigint NOT NULL,
     counter bigint NOT NULL,
     applied_index bigint NOT NULL,
     recovering_node_id integer,
     recovering_node_epoch bigint,
     load text NOT NULL,
     is_marked boolean NOT NULL,
     is_removed boolean NOT NULL,
     PRIMARY KEY (node_id, node_epoch)
   )`,
];

const FUNCTIONS: readonly string[] = [
  // Returns the current time, not the transaction's start time, because the transaction may have waited for a lock.
  `CREATE FUNCTION pico.now_ms() RETURNS bigint LANGUAGE sql VOLATILE AS $$
     SELECT floor(extract(epoch FROM clock_timestamp()) * 1000)::bigint
   $$`,
  // True if a fence has marked the registration's row, or a later incarnation of its node has a row.
  `CREATE FUNCTION pico.is_over(id integer, epoch bigint) RETURNS boolean LANGUAGE sql VOLATILE AS $$
     SELECT EXISTS (SELECT 1 FROM pico.heartbeats WHERE node_id = id AND (node_epoch > epoch OR (node_epoch = epoch AND is_marked)))
   $$`,
  // Marks the heartbeat row, creating it if the registration never sent a heartbeat.
  `CREATE FUNCTION pico.mark(id integer, epoch bigint) RETURNS void LANGUAGE sql VOLATILE AS $$
     INSERT INTO pico.heartbeats (node_id, node_epoch, counter, applied_index, load, is_marked, is_removed)
     VALUES (id, epoch, 0, 0, '{}', true, false) ON CONFLICT (node_id, node_epoch) DO UPDATE SET is_marked = true
   $$`,
  // A null counter marks the victim unconditionally. A missing row counts as counter 0.
  `CREATE FUNCTION pico.insert_batch(
     new_row_id text, proposer_id integer, proposer_epoch bigint, batch_number bigint, batch_payload bytea,
     victim_ids integer[], victim_epochs bigint[], victim_counters bigint[],
     OUT outcome text, OUT at_index bigint, OUT inserted_ms bigint, OUT found_row_id text, OUT alive_victim integer,
     OUT previous_row_id text
   ) LANGUAGE plpgsql VOLATILE AS $$
   DECLARE
     victim_count integer := cardinality(victim_ids);
   BEGIN
     -- Serialize inserts until commit. Otherwise a reader could see row n + 1 before row n.
     PERFORM 1 FROM pico.log_lock FOR UPDATE;
     SELECT log_index, row_id INTO at_index, found_row_id FROM pico.log
       WHERE node_id = proposer_id AND node_epoch = proposer_epoch AND batch = batch_number;
     IF FOUND THEN
       outcome := 'exists';
       RETURN;
     END IF;
     IF victim_count > 0 THEN
       -- With this lock held, every heartbeat is either visible here or will see the mark.
       PERFORM pg_advisory_xact_lock(${HEARTBEATS_LOCK});
       FOR victim IN 1 .. victim_count LOOP
         IF victim_counters[victim] <> coalesce(
           (SELECT counter FROM pico.heartbeats WHERE node_id = victim_ids[victim] AND node_epoch = victim_epochs[victim]), 0)
         THEN
           outcome := 'victim_alive';
           alive_victim := victim;
           RETURN;
         END IF;
       END LOOP;
       FOR victim IN 1 .. victim_count LOOP
         PERFORM pico.mark(victim_ids[victim], victim_epochs[victim]);
       END LOOP;
     END IF;
     SELECT log_index, row_id INTO at_index, previous_row_id FROM pico.log ORDER BY log_index DESC LIMIT 1;
     at_index := coalesce(at_index, 0) + 1;
     inserted_ms := pico.now_ms();
     INSERT INTO pico.log (log_index, at_ms, row_id, node_id, node_epoch, batch, payload)
       VALUES (at_index, inserted_ms, new_row_id, proposer_id, proposer_epoch, batch_number, batch_payload);
     -- A full queue must not fail the insert. All databases share it, and one listener that is idle in a transaction can fill it.
     IF pg_notification_queue_usage() < ${NOTIFY_USAGE_MAX} THEN
       PERFORM pg_notify('${POSTGRES_LOG_CHANNEL}', at_index::text);
     END IF;
     outcome := 'inserted';
   END $$`,
  // A delayed heartbeat never lowers the counter or applied index that a newer one stored.
  `CREATE FUNCTION pico.heartbeat(
     beat_id integer, beat_epoch bigint, beat_counter bigint, beat_applied bigint,
     beat_recovering_id integer, beat_recovering_epoch bigint, beat_load text,
     OUT refused boolean, OUT beat_ms bigint
   ) LANGUAGE plpgsql VOLATILE AS $$
   BEGIN
     PERFORM pg_advisory_xact_lock_shared(${HEARTBEATS_LOCK});
     beat_ms := pico.now_ms();
     refused := pico.is_over(beat_id, beat_epoch);
     IF refused THEN
       RETURN;
     END IF;
     INSERT INTO pico.heartbeats AS kept
       (node_id, node_epoch, counter, applied_index, recovering_node_id, recovering_node_epoch, load, is_marked, is_removed)
       VALUES (beat_id, beat_epoch, beat_counter, beat_applied, beat_recovering_id, beat_recovering_epoch, beat_load, false, false)
       ON CONFLICT (node_id, node_epoch) DO UPDATE SET
         counter = greatest(kept.counter, excluded.counter),
         applied_index = greatest(kept.applied_index, excluded.applied_index),
         recovering_node_id = excluded.recovering_node_id,
         recovering_node_epoch = excluded.recovering_node_epoch,
         load = excluded.load
       WHERE NOT kept.is_marked;
     -- remove_heartbeat may have marked the row since the check above.
     refused := NOT FOUND;
   END $$`,
  `CREATE FUNCTION pico.remove_heartbeat(gone_id integer, gone_epoch bigint) RETURNS void LANGUAGE plpgsql VOLATILE AS $$
   BEGIN
     PERFORM pico.mark(gone_id, gone_epoch);
     -- Readers do not see a removed row, so they pass counter 0 when they fence it.
     UPDATE pico.heartbeats SET is_removed = true, counter = 0 WHERE node_id = gone_id AND node_epoch = gone_epoch;
     -- Removed rows are no longer needed once a later incarnation's row rejects their heartbeats.
     DELETE FROM pico.heartbeats AS former WHERE is_removed AND EXISTS
       (SELECT 1 FROM pico.heartbeats AS later WHERE later.node_id = former.node_id AND later.node_epoch > former.node_epoch);
   END $$`,
  `CREATE FUNCTION pico.acquire_lease(
     asker_id integer, asker_epoch bigint, ttl_ms bigint,
     OUT held boolean, OUT holder_id integer, OUT holder_epoch bigint, OUT lease_term bigint, OUT expires_ms bigint
   ) LANGUAGE plpgsql VOLATILE AS $$
   DECLARE
     current_ms bigint;
     is_own boolean;
   BEGIN
     SELECT node_id, node_epoch, term, expires_at_ms INTO holder_id, holder_epoch, lease_term, expires_ms FROM pico.lease FOR UPDATE;
     current_ms := pico.now_ms();
     is_own := (holder_id, holder_epoch) IS NOT DISTINCT FROM (asker_id, asker_epoch);
     held := (holder_id IS NULL OR is_own OR current_ms >= expires_ms OR expires_ms > current_ms + 2 * ttl_ms
       OR pico.is_over(holder_id, holder_epoch))
       AND NOT pico.is_over(asker_id, asker_epoch);
     IF NOT held THEN
       RETURN;
     END IF;
     holder_id := asker_id;
     holder_epoch := asker_epoch;
     lease_term := lease_term + CASE WHEN is_own THEN 0 ELSE 1 END;
     expires_ms := current_ms + ttl_ms;
     UPDATE pico.lease SET node_id = holder_id, node_epoch = holder_epoch, term = lease_term, expires_at_ms = expires_ms;
   END $$`,
];

/**
 * Whether the table exists in the schema `pico`. Queries the catalog, which is current after taking a lock. `to_regclass` may
 * return a stale result from the backend's cache.
 */
export async function hasPostgresTable(transaction: PostgresTransaction, name: string): Promise<boolean> {
  const [found] = await transaction.query<{ is_there: boolean }>(
    `SELECT EXISTS (SELECT 1 FROM pg_catalog.pg_class JOIN pg_catalog.pg_namespace AS space ON space.oid = relnamespace
     WHERE nspname = 'pico' AND relname = $1) AS is_there`,
    [name],
  );
  return found?.is_there === true;
}

/**
 * Creates the schema if it is missing. `CREATE SCHEMA IF NOT EXISTS` would fail for a user without the CREATE privilege, even
 * if an administrator has already created the schema.
 */
export async function createPostgresNamespace(transaction: PostgresTransaction): Promise<void> {
  const [found] = await transaction.query("SELECT 1 FROM pg_catalog.pg_namespace WHERE nspname = 'pico'");
  if (found === undefined) await transaction.query("CREATE SCHEMA pico");
}

/** Returns null if the database has no PicoMQ schema. */
export async function readPostgresSchema(
  transaction: PostgresTransaction,
): Promise<{ readonly version: number; readonly clusterIdentity: string } | null> {
  if (!(await hasPostgresTable(transaction, "pico_schema"))) return null;
  const [schema] = await transaction.query<{ version: number; cluster_identity: string }>(
    "SELECT version, cluster_identity FROM pico.pico_schema",
  );
  if (schema === undefined) throw new PicoError("corrupt", "the pico_schema table is empty", { where: "pico_schema" });
  return { version: schema.version, clusterIdentity: schema.cluster_identity };
}

/**
 * Creates the tables in a new database, within the caller's transaction, and returns the database's cluster identity. A lock
 * ensures that only one of several starting nodes creates them. Throws `incompatible` if the schema is newer than this
 * program's.
 */
export async function preparePostgresSchema(transaction: PostgresTransaction, clusterIdentity: string): Promise<string> {
  await transaction.query(`SELECT pg_advisory_xact_lock(${POSTGRES_SCHEMA_LOCK})`);
  const schema = await readPostgresSchema(transaction);
  if (schema === null) {
    await createSchema(transaction, clusterIdentity);
    return clusterIdentity;
  }
  const { version } = schema;
  if (version > POSTGRES_SCHEMA_VERSION) {
    throw new PicoError(
      "incompatible",
      `the database has schema version ${version}, but this program supports up to ${POSTGRES_SCHEMA_VERSION}; upgrade PicoMQ`,
      { version, versionMax: POSTGRES_SCHEMA_VERSION },
    );
  }
  return schema.clusterIdentity;
}

/** Returns null if no secret has been stored yet. */
export async function readPostgresSecret(transaction: PostgresTransaction): Promise<string | null> {
  if (!(await hasPostgresTable(transaction, "cluster_secret"))) return null;
  const [row] = await transaction.query<{ secret: string }>("SELECT secret FROM pico.cluster_secret");
  return row?.secret ?? null;
}

/**
 * Stores `fresh` unless a secret exists, and returns the stored secret. The table needs no schema version, because programs
 * that do not know it ignore it.
 */
export async function createPostgresSecret(transaction: PostgresTransaction, fresh: string): Promise<string> {
  // Without the lock, two concurrent callers could both try to create the table.
  await transaction.query(`SELECT pg_advisory_xact_lock(${POSTGRES_SCHEMA_LOCK})`);
  await transaction.query(
    "CREATE TABLE IF NOT EXISTS pico.cluster_secret (single integer PRIMARY KEY CHECK (single = 1), secret text NOT NULL)",
  );
  await transaction.query("INSERT INTO pico.cluster_secret (single, secret) VALUES (1, $1) ON CONFLICT DO NOTHING", [fresh]);
  return (await readPostgresSecret(transaction)) ?? fresh;
}

async function createSchema(transaction: PostgresTransaction, clusterIdentity: string): Promise<void> {
  await createPostgresNamespace(transaction);
  for (const statement of [...TABLES, ...FUNCTIONS]) await transaction.query(statement);
  await transaction.query("INSERT INTO pico.pico_schema (single, version, cluster_identity) VALUES (1, $1, $2)", [
    POSTGRES_SCHEMA_VERSION,
    clusterIdentity,
  ]);
  await transaction.query("INSERT INTO pico.log_lock (single) VALUES (1)");
  await transaction.query("INSERT INTO pico.snapshot_head (single, snapshot_index, row_id, row_count, row_sum) VALUES (1, 0, '', 0, '0')");
  await transaction.query("INSERT INTO pico.lease (single, term, expires_at_ms) VALUES (1, 0, 0)");
}
