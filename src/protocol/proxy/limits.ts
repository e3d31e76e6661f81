/** Limits and defaults of `protocol/proxy/`. */

/** An owner that is silent this long beyond a long poll is gone; event streams have comments meanwhile. */
export const FORWARD_SILENCE_MS = 45_000;
