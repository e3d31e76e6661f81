/** Limits and defaults of `ownership/`. */

/** Clients are sent to the target of a transfer once it has had this long to hear of it, or it would send them back. */
export const TRANSFER_NOTICE_MS = 400;
/** One that does not get on for this long is broken off. */
export const RECOVERY_ATTEMPT_MS = 7 * 60_000;
/** Streams that one cut of the WAL serves. */
export const TRANSFERS_PER_CUT_MAX = 4096;
/** Streams being moved at once off nodes that are being drained. */
export const DRAIN_MOVES_MAX = 2048;
