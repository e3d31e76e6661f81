/** Limits and defaults of `metadata/membership/`. */

/** Commands proposed in one maintenance round. */
export const MAINTENANCE_COMMANDS_PER_ROUND = 256;
/** A prepared object is given up this long after its expiry. */
export const PREPARED_OBJECT_GRACE_MS = 60_000;
/** How long the lease lasts unless it is renewed. */
export const LEASE_TTL_MS = 10_000;
/** Time between two heartbeats of a node. */
export const HEARTBEAT_INTERVAL_MS = 1000;
/** Between two looks at the heartbeat of a predecessor that may live. */
export const PREDECESSOR_LOOK_MS = 250;
/** The longest that its heartbeat must stand still, however slowly the database answers; more where its failover limit is longer. */
export const PREDECESSOR_WATCH_MS_MAX = 120_000;
