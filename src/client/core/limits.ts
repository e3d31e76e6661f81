/** Limits and defaults of `client/core/`. */
import { KIB, MIB } from "../../lib/limits.ts";

/** One attempt of a request, body included; for an event stream: until its head. Longer than a long poll waits. */
export const CLIENT_TIMEOUT_MS = 65_000;
/** An event stream that is silent this long is broken: comments come every `SSE_HEARTBEAT_MS`. */
export const CLIENT_SILENCE_MS = 45_000;
/** Attempts of one request, or in one outage of a live read or producer: time enough for a failover. */
export const CLIENT_ATTEMPTS_MAX = 16;
export const CLIENT_RETRY_TOTAL_MS = 60_000;
export const CLIENT_RETRY_MS_MIN = 50;
export const CLIENT_RETRY_MS_MAX = 5_000;
/** The largest response held in memory: a page with one record of maximal size. */
export const CLIENT_ANSWER_BYTES_MAX = 128 * MIB;
/** Bytes in a producer's queue. */
export const PRODUCER_QUEUE_BYTES = 16 * MIB;
/** With all that a request puts around records it is below the 1 MiB that gateways take unless told otherwise. */
export const PRODUCER_BATCH_BYTES = 1 * MIB - 16 * KIB;
export const PRODUCER_BATCH_RECORDS = 1000;
