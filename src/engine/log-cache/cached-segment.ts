/** WAL segments in the log cache, and the positions by which the cache's index refers to their bytes. */

import type { RegistrationName } from "../../domain/identity/registration.ts";
import { assert } from "../../lib/assert.ts";
import { RecordBatchView } from "../records/record-batch-view.ts";
import type { WalSegment } from "../wal/segment.ts";
import { SEGMENT_HEADER_BYTES } from "../wal/segment-format.ts";

export class CachedSegment {
  isUploaded = false;
  /** True if something other than the WAL writer and the upload may have a view of the bytes, so that eviction must not free them. */
  isShared: boolean;
  entryCount = 0;
  /** Where its last entry ends in `segment.bytes`. */
  end = SEGMENT_HEADER_BYTES;
  /** Memory that it takes in the cache. */
  costBytes = 0;
  /** The part of that which repeats large tail states, and does not count towards the limit of the backlog. */
  stateBytes = 0;

  constructor(
    readonly wal: RegistrationName,
    readonly segment: WalSegment,
    /** The cache position of its first byte. Positions count the bytes of all segments that the cache has ever held. */
    readonly position: number,
  ) {
    // A replayed segment's bytes belong to the recovery, which may use them again.
    this.isShared = segment.state === "durable";
  }

  /** Returns the record batch at a cache position. */
  batchAt(position: number): RecordBatchView {
    return new RecordBatchView(this.segment.bytes, position - this.position);
  }

  get number(): number {
    return this.segment.number;
  }

  get entryBytes(): number {
    return this.end - SEGMENT_HEADER_BYTES;
  }

  get endPosition(): number {
    return this.position + this.end;
  }
}

/** Returns the segment that holds a cache position. It must be one of those from the index `first` on. */
export function segmentAt(segments: readonly (CachedSegment | undefined)[], first: number, position: number): CachedSegment {
  let low = first;
  let high = segments.length - 1;
  while (low < high) {
    const middle = (low + high + 1) >>> 1;
    if ((segments[middle]?.position ?? 0) <= position) low = middle;
    else high = middle - 1;
  }
  const cached = segments[low];
  assert(cached !== undefined && cached.position <= position && position < cached.endPosition, "a segment holds the position");
  return cached;
}

/**
 * Returns the index of the segment that holds a cache position, which must be `first` or above. It searches outward from `first`, so
 * a walk through ascending positions visits only a few segments for each.
 */
export function nextSegmentIndex(segments: readonly CachedSegment[], first: number, position: number): number {
  let low = first;
  let step = 1;
  for (; (segments[low + step]?.position ?? Number.POSITIVE_INFINITY) <= position; step *= 2) low += step;
  for (step >>= 1; step > 0; step >>= 1) {
    if ((segments[low + step]?.position ?? Number.POSITIVE_INFINITY) <= position) low += step;
  }
  return low;
}
