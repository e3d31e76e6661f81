/** Limits and defaults of `services/streams/service/`. */

/** How long the owner waits for the WAL upload before a release. After that it checks the transfer deadlines again. */
export const TRANSFER_CUT_MS = 10_000;
/** How long requests to a continuously written stream may be paused so that an upload can catch up with it. */
export const TRANSFER_HOLD_OFF_MS = 3000;
