/** Limits and defaults of `storage/file/`. */

/** A call of the file store that has no answer by then is given up; the largest object must fit. */
export const FILE_CALL_TIMEOUT_MS = 60_000;
/** Temporary files of the file store older than this belong to nobody who still writes. */
export const TEMPORARY_FILE_KEEP_MS = 60 * 60_000;
