/** Limits and defaults of `sql/postgres/`. */

/** A heartbeat or a fence that has no answer by then goes over another connection; twice as long behind each that had none. */
export const POSTGRES_FAILOVER_CALL_MS = 1500;
/** The server gives a transaction up whose client is silent this long: what it locks is free again. */
export const POSTGRES_IDLE_TRANSACTION_MS = 3000;
/** The server gives a wait for a lock, a statement, and a transaction of one statement up. */
export const POSTGRES_LOCK_TIMEOUT_MS = 6000;
export const POSTGRES_STATEMENT_TIMEOUT_MS = 8000;
export const POSTGRES_TRANSACTION_TIMEOUT_MS = 15_000;
