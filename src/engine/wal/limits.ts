/** Limits and defaults of `engine/wal/`. */

/** Backoff between retries of a failed segment write. The number of retries is unlimited. */
export const WAL_RETRY_MS_MIN = 20;
export const WAL_RETRY_MS_MAX = 1000;
/** Appends are rejected until a retry succeeds. Postgres is back within seconds of a restart, and a failed connect to it costs nothing. */
export const POSTGRES_WAL_RETRY_MS_MAX = 200;
/** A segment counts as corrupt after this many reads fail validation. */
export const WAL_BAD_READS_MAX = 3;
/** The WAL counts as stalled after this long without a response. Appends that wait this long fail with an unknown outcome. */
export const WAL_STALL_MS = 10_000;
