/** Limits and defaults of `metadata/`. */

/** How often the log is read without a wake. */
export const LOG_POLL_MS = 250;
