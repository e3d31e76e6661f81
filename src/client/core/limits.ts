/** Limits and defaults shared by the client's modules. */
import { KIB, MIB } from "../../lib/units.ts";

/** Full timeout for one attempt, including the body (for an event stream, up to the headers). Longer than a long poll waits. */
export const CLIENT_TIMEOUT_MS = 65_000;
/** An event stream that is silent for this long counts as broken. The server sends a comment every `SSE_HEARTBEAT_MS`. */
export const CLIENT_SILENCE_MS = 18_000;
/** A client that would not reconnect allows for comments that are late. */
export const CLIENT_SILENCE_WITHOUT_RETRIES_MS = 45_000;
/** Attempts per request, or per outage of a live read or producer. Enough to outlast a failover. */
export const CLIENT_ATTEMPTS_MAX = 16;
export const CLIENT_RETRY_TOTAL_MS = 60_000;
export const CLIENT_RETRY_MS_MIN = 50;
export const CLIENT_RETRY_MS_MAX = 5_000;
/** The largest response held in memory: a page with one record of maximal size. */
export const CLIENT_RESPONSE_BYTES_MAX = 128 * MIB;
/** Default capacity of a producer's queue. */
export const PRODUCER_QUEUE_BYTES = 16 * MIB;
/** Leaves space for framing, so that a request stays below the default 1 MiB limit of gateways. */
export const PRODUCER_BATCH_BYTES = 1 * MIB - 16 * KIB;
export const PRODUCER_BATCH_RECORDS = 1000;
/** A minute below the server's default limit, because the two clocks may differ. */
export const PRODUCER_EVENT_TIME_AHEAD_MS = 59 * 60_000;
/** Maximum number of calls waiting for space in a producer's queue. Further calls are rejected. */
export const PRODUCER_CALLS_WAITING_MAX = 10_000;
