/** Limits and defaults of `engine/upload/`. */

/** Maximum streams closed per commit, since every node applies them in one event loop turn. A replayed WAL may exceed it by one segment. */
export const CLOSES_PER_COMMIT_MAX = 5000;
