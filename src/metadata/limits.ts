/** Limits and defaults of `metadata/`. */

/** Interval at which the log is polled if no notification arrives. */
export const LOG_POLL_MS = 250;
