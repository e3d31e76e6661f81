/** Limits and defaults of `metadata/state/`. */

/** A node whose heartbeat has stalled for this long no longer holds back truncation. */
export const HEARTBEAT_LIVE_MS = 60_000;
