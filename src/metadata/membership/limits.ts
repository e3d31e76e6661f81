/** Limits and defaults of `metadata/membership/`. */

/** Commands proposed in one maintenance round. */
export const MAINTENANCE_COMMANDS_PER_ROUND = 256;
/** A prepared object is abandoned this long after it expires. */
export const PREPARED_OBJECT_GRACE_MS = 60_000;
/** How long the lease lasts unless it is renewed. */
export const LEASE_TTL_MS = 10_000;
/** Time between two heartbeats of a node. */
export const HEARTBEAT_INTERVAL_MS = 1000;
/** Interval between polls of the heartbeat of a predecessor that may still be alive. */
export const PREDECESSOR_POLL_MS = 250;
/** Cap on how far a slow database can extend the wait for a stalled heartbeat. A longer failover timeout takes precedence. */
export const PREDECESSOR_WATCH_MS_MAX = 120_000;
