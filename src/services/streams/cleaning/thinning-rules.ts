/**
 * Decides when a queue's source is worth thinning. Pure.
 *
 * A pass rewrites all that it keeps, so it must remove at least as many bytes. A queue does not know the sizes of its jobs, so the owner
 * *weighs* the stream: it estimates the best case (`engine/cleaning/thinning-estimate.ts`), and reads all records only if that would pay.
 * Weighing is repeated only after a change in proportion to the stream's size, so that its total cost stays linear.
 */

import type { CleaningLimits } from "../../../engine/cleaning/base-writer.ts";
import type { Weights } from "../../../engine/cleaning/thinning-pass.ts";
import { exponentialDelayMs } from "../../../lib/async/backoff.ts";
import { MIB } from "../../../lib/units.ts";

/** This is worth a pass however few records it takes. */
export const REMOVED_BYTES_MIN = MIB;
/** A stream is weighed once it seems to be past the break-even point by this share of its size. */
const MARGIN = 0.25;
/** Counts miss a few large jobs among many small ones. So any change is weighed after this long for each MiB of the stream. */
const WAIT_MS_PER_MIB = 60_000;
const RETRY_PAUSE_MS = { first: 120_000, max: 3_600_000 };

/** What is known about the records below `end` without reading them. */
export interface Extent {
  readonly end: number;
  /** As stored. */
  readonly sizeBytes: number;
  readonly keptCount: number;
}

/** A stream as its last weighing or pass has left it. */
export interface Weighing extends Extent {
  /** The share of the bytes that belonged to kept records. After an estimate, it is that of the best case. */
  readonly keptShare: number;
  /** Monotonic. */
  readonly atMs: number;
}

export function isWorthThinning({ keptBytes, removedBytes, removedCount }: Weights, limits: CleaningLimits): boolean {
  return removedBytes >= keptBytes && (removedCount >= limits.thinningRecordsMin || removedBytes >= REMOVED_BYTES_MIN);
}

/** `stillKeptCount` says how many of the records that were kept at the last weighing are still needed. */
export function isWorthWeighing(last: Weighing, sizeBytes: number, stillKeptCount: number, nowMs: number): boolean {
  if (nowMs - last.atMs >= (sizeBytes / MIB) * WAIT_MS_PER_MIB) return true;
  // This assumes that all new records are finished jobs.
  const keptBytes = (last.sizeBytes * last.keptShare * stillKeptCount) / Math.max(1, last.keptCount);
  return sizeBytes - 2 * keptBytes >= MARGIN * last.sizeBytes;
}

/** The pause after `count` passes in a row have failed or been discarded. A small stream is cheap to try again, so its pause stays short. */
export function retryPauseMsOf(sizeBytes: number, count: number): number {
  return Math.min((sizeBytes / MIB) * WAIT_MS_PER_MIB, exponentialDelayMs(count, RETRY_PAUSE_MS.first, RETRY_PAUSE_MS.max));
}
