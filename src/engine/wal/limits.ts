/** Limits and defaults of `engine/wal/`. */

/** Pace of the retries of a segment that the store refuses; their number has no bound. */
export const WAL_RETRY_MS_MIN = 20;
export const WAL_RETRY_MS_MAX = 1000;
/** A segment that reads back damaged this often is damaged. */
export const WAL_BAD_READS_MAX = 3;
/** A WAL that has not answered for this long is stalled, and appends that wait for it this long are answered, with their outcome open. */
export const STALL_ANSWER_MS = 10_000;
