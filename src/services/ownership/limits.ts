/** Limits and defaults of `ownership/`. */

/** Time that a transfer's target gets to learn of it before clients are sent there. Any sooner, it might send them back. */
export const TRANSFER_NOTICE_MS = 400;
/** A recovery attempt that makes no progress for this long is aborted. */
export const RECOVERY_ATTEMPT_MS = 7 * 60_000;
/** Maximum number of streams released with one cut of the WAL. */
export const TRANSFERS_PER_CUT_MAX = 4096;
/** Maximum number of concurrent transfers off draining nodes. */
export const DRAIN_MOVES_MAX = 2048;
