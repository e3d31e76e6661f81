/** Limits of request forwarding. */

/** An owner that sends nothing for this long, in addition to a long poll's duration, is taken for dead. Event streams send comments meanwhile. */
export const FORWARD_SILENCE_MS = 45_000;
