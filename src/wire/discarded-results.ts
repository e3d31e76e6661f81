/** What a queue reports after it has discarded old results. */

export const KEEP_REASONS = ["unfinished", "parents", "finished_jobs", "duplicates", "unavailable"] as const;

/**
 * Why some outputs were kept although they are old enough:
 * - `unfinished`: their jobs can still run or be redriven.
 * - `parents`: a parent job has yet to copy them.
 * - `finished_jobs`: the stream of finished jobs has yet to get them.
 * - `duplicates`: their jobs have an id and have ended within `deduplicationMs`, so a repeated send would ask for them.
 * - `unavailable`: they could not be checked or moved at that moment.
 */
export type KeepReason = (typeof KEEP_REASONS)[number];

export interface DiscardedResults {
  /** An estimate of the stored size of the outputs that were discarded. It is 0 only if there were none. */
  readonly discardedBytes: number;
  /** Empty if nothing had to be kept. */
  readonly kept: readonly KeepReason[];
}
