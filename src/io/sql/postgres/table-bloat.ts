/**
 * Measures the WAL's table, and finds the oldest transaction that keeps vacuum from reusing the space of its deleted rows. It needs
 * no privilege, and scans no table.
 */
import type { PostgresSession } from "./session.ts";

export interface VacuumBlocker {
  /** `standby` is a query on a standby with `hot_standby_feedback`, and `slot` a replication slot that remembers one. */
  readonly kind: "session" | "standby" | "prepared" | "slot";
  /** A process id, or the name of the prepared transaction or the slot. */
  readonly id: string;
  /** Null for a slot. */
  readonly role: string | null;
  /** Rows deleted by this transaction id or a later one must stay. */
  readonly horizon: string;
  /** How many transactions have written since. */
  readonly ageTransactions: number;
  /** Null for a standby or a slot, and for a session of another role unless ours has `pg_monitor`. */
  readonly ageSeconds: number | null;
}

export interface TableBloat {
  /** Includes the index, dead rows and free space. */
  readonly tableBytes: number;
  readonly blocker: VacuumBlocker | null;
}

const SELECT_SIZE = "SELECT pg_total_relation_size(to_regclass('pico.wal_segments')) AS bytes";

/**
 * A snapshot matters only in this database. A transaction that has written matters in any, because every new snapshot inherits its id.
 * For the same reason, the writer is preferred to a snapshot of the same age.
 */
const SELECT_BLOCKER = `
  WITH sessions AS (
    SELECT * FROM pg_stat_activity
    WHERE pid <> pg_backend_pid() AND usename IS NOT NULL AND pid NOT IN (SELECT pid FROM pg_stat_progress_vacuum)),
  blockers (kind, id, role, horizon, since, is_writer) AS (
    SELECT 'session', pid::text, usename, backend_xid, xact_start, true FROM sessions
    UNION ALL SELECT 'session', pid::text, usename, backend_xmin, xact_start, false FROM sessions WHERE datname = current_database()
    UNION ALL SELECT 'standby', pid::text, usename, backend_xmin, NULL, false FROM sessions WHERE datname IS NULL
    UNION ALL SELECT 'prepared', gid, owner, transaction, prepared, true FROM pg_prepared_xacts
    UNION ALL SELECT 'slot', slot_name::text, NULL, xmin, NULL, false FROM pg_replication_slots)
  SELECT kind, id, role, horizon::text, age(horizon) AS "ageTransactions", extract(epoch FROM now() - since)::integer AS "ageSeconds"
  FROM blockers WHERE age(horizon) > 0 ORDER BY "ageTransactions" DESC, is_writer DESC, since LIMIT 1`;

/** A request that still waits blocks appends too, because they queue behind it. */
const SELECT_EXCLUSIVE_LOCKER = `
  SELECT pid FROM pg_locks
  WHERE relation = to_regclass('pico.wal_segments') AND mode = 'AccessExclusiveLock'
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
  ORDER BY granted DESC LIMIT 1`;

/** Returns the id of a process that holds or awaits an exclusive lock on the table, which also makes `readTableBloat` time out. */
export async function readExclusiveLocker(session: PostgresSession): Promise<number | null> {
  const operation = { name: "checking the locks on the WAL's table", mayCommit: false };
  const [row] = await session.query<{ pid: number | null }>(operation, SELECT_EXCLUSIVE_LOCKER);
  return row?.pid ?? null;
}

/** Returns null if the table does not exist yet. */
export async function readTableBloat(session: PostgresSession): Promise<TableBloat | null> {
  const operation = { name: "measuring the WAL's table", mayCommit: false };
  const [size] = await session.query<{ bytes: number | null }>(operation, SELECT_SIZE);
  if (size === undefined || size.bytes === null) return null;
  const [blocker = null] = await session.query<VacuumBlocker>(operation, SELECT_BLOCKER);
  return { tableBytes: size.bytes, blocker };
}
