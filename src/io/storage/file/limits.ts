/** Limits and defaults of `io/storage/file/`. */

/** Timeout of a file store call. It must be long enough for the largest object. */
export const FILE_CALL_TIMEOUT_MS = 60_000;
/** Temporary files older than this are considered abandoned. */
export const TEMPORARY_FILE_KEEP_MS = 60 * 60_000;
