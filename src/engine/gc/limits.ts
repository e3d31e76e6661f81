/** Limits and defaults of `engine/gc/`. */

/** No create takes effect this long after it was begun, however late its answer: what was deleted by then stays away. */
export const LATE_WRITE_MS = 8 * 60_000;
/** A destroyed object stays this long for readers of an older view. */
export const REMOVAL_DELAY_MS = 60_000;
