/** Limits and defaults of `engine/gc/`. */

/** A create is assumed never to take effect this long after it was sent. An object deleted after that cannot reappear. */
export const LATE_WRITE_MS = 8 * 60_000;
/** How long a destroyed object stays in the store, for readers that have an older view. */
export const GC_DELAY_MS = 60_000;
