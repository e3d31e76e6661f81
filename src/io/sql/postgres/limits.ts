/** Limits and defaults of `io/sql/postgres/`. */

/** Initial timeout of a heartbeat or fence, after which it is retried on another connection. Doubles after each timeout. */
export const POSTGRES_FAILOVER_CALL_MS = 1500;
/** The server aborts a transaction whose client is idle for this long, which releases its locks. */
export const POSTGRES_IDLE_TRANSACTION_MS = 3000;
/** Server-side timeouts for a lock wait, a statement, and a single-statement transaction. */
export const POSTGRES_LOCK_TIMEOUT_MS = 6000;
export const POSTGRES_STATEMENT_TIMEOUT_MS = 8000;
export const POSTGRES_TRANSACTION_TIMEOUT_MS = 15_000;
