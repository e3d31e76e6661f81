/** Limits and defaults of `engine/upload/`. */

/** Streams that one commit closes, give or take a segment of a replayed WAL: every node changes them all in one turn of its event loop. */
export const CLOSES_PER_COMMIT_MAX = 5000;
