/** Limits and defaults of `io/sql/sqlite/`. */
import { KIB, MIB } from "../../../lib/units.ts";

/** Payload bytes per log page. A single row always fits. */
export const LOG_PAGE_BYTES = 2 * MIB;
/** Rows per page when reading a snapshot. */
export const SNAPSHOT_PAGE_ROWS = 1000;
export const HEARTBEAT_LOAD_BYTES_MAX = 4 * KIB;
/** How long a transaction waits for another process that holds the SQLite file. */
export const SQLITE_BUSY_MS = 2000;
/** Timeout of a database call. For Postgres, it separately limits the wait for a connection. */
export const SQL_CALL_TIMEOUT_MS = 10_000;
/** Limit on a node's calls waiting for the database. Further calls fail immediately. */
export const SQL_CALLS_WAITING_MAX = 1000;
