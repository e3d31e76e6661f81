/** Limits and defaults of `mirror/`. */

/** A snapshot is also due once this many chunks have followed the last one. */
export const MIRROR_CHUNKS_MAX = 10_000;
