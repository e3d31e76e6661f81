/** Limits and defaults of `config/`. */
import { MIB } from "../../lib/limits.ts";

export const UPLOAD_BYTES_DEFAULT = 48 * MIB;

export const UPLOAD_INTERVAL_MS_DEFAULT = 60_000;
/** Time between scheduled scrubs (`--scrub-interval-sec`); 0 turns them off. */
export const SCRUB_INTERVAL_SECONDS_DEFAULT = 24 * 3600;
/** Default sizes of the log cache and the block cache. */
export const LOG_CACHE_BYTES_DEFAULT = 64 * MIB;
export const BLOCK_CACHE_BYTES_DEFAULT = 100 * MIB;
/** The shortest failover timeout that can be set. */
export const FAILOVER_TIMEOUT_MS_MIN = 2000;
/** The most connections that one node can be set to use, besides those for notifications and heartbeats. */
export const POSTGRES_CONNECTIONS_MAX = 100;

export const STOP_TIMEOUT_SECONDS_DEFAULT = 30;
