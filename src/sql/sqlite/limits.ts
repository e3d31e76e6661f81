/** Limits and defaults of `sql/sqlite/`. */
import { KIB, MIB } from "../../lib/limits.ts";

/** Payload bytes of one page of the log, except that one row always fits. */
export const LOG_PAGE_BYTES = 2 * MIB;
/** Rows of one page of a snapshot that is read. */
export const SNAPSHOT_PAGE_ROWS = 1000;
export const HEARTBEAT_LOAD_BYTES_MAX = 4 * KIB;
/** How long a transaction waits for another process that holds the SQLite file. */
export const SQLITE_BUSY_MS = 2000;
/** A call to the database that has no answer by then is given up, and one to Postgres that has no connection by then. */
export const SQL_CALL_TIMEOUT_MS = 10_000;
/** Calls of one node waiting for the database; beyond, they fail at once. */
export const SQL_CALLS_WAITING_MAX = 1000;
