/** Limits and defaults of `streams/service/`. */

/** The owner waits this long for the upload of a cut before it looks at deadlines again. */
export const TRANSFER_CUT_MS = 10_000;
/** Streams that are written to all the time take no requests for this long at most, so that a cut can cover them. */
export const TRANSFER_HOLD_OFF_MS = 3000;
