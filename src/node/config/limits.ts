/** Limits and defaults of `config/`. */
import { MIB } from "../../lib/units.ts";

/** A Durable Streams catch-up response ends with the record that reaches this size, unless `--max-chunk-size` is given. */
export const CATCH_UP_BYTES = 16 * MIB;
export const UPLOAD_INTERVAL_MS_DEFAULT = 60_000;
/** Time between scheduled scrubs (`--scrub-interval-sec`); 0 turns them off. */
export const SCRUB_INTERVAL_SECONDS_DEFAULT = 24 * 3600;
/** The shortest failover timeout that can be set. */
export const FAILOVER_TIMEOUT_MS_MIN = 2000;
/** The most connections that one node can be set to use, besides those for notifications and heartbeats. */
export const POSTGRES_CONNECTIONS_MAX = 100;

export const STOP_TIMEOUT_SECONDS_DEFAULT = 30;
