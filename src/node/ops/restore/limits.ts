/** Limits and defaults of `restore/`. */

/** The most streams or objects that a report or an error lists. */
export const RESTORE_ITEMS_MAX = 100;
