/** Limits and defaults of `metadata/state/`. */

/** A node whose heartbeat counter stood still this long does not hold back truncation. */
export const HEARTBEAT_LIVE_MS = 60_000;
