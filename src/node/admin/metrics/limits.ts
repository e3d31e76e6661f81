/** Limits and defaults of `node/admin/metrics/`. */

/** Time between two activity samples. */
export const ACTIVITY_SAMPLE_MS = 2000;
