/** Limits and defaults of `restore/`. */

/** Streams and objects that a report or an error names. */
export const RESTORE_ITEMS_MAX = 100;
