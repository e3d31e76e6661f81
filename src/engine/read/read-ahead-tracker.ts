/**
 * Detects sequential readers. A reader is identified by the offset at which its last page ended, because its next page starts
 * there. A first page or a random access does not count as sequential.
 *
 * This is only a heuristic. Forgetting a reader, or confusing two at the same offset, costs one request or a few bytes. The
 * number of readers is bounded, and the least recently active one is evicted first.
 */

import { LruMap } from "../../lib/collections/lru-map.ts";
import { READ_AHEAD_WINDOW_BYTES } from "./limits.ts";

/** The state of one sequential reader. Byte positions count from the start of its first page. */
export class SequentialRead {
  /** The total size of its pages so far. */
  readBytes = 0;
  /** The position up to which data is believed to be prefetched. */
  prefetchedUntil = 0;
  /** True while the index is being read to decide what to prefetch. */
  isPlanning = false;

  /** How much to prefetch: as much as the reader has read, so that one that stops early wastes little. */
  get windowBytes(): number {
    return Math.min(this.readBytes, READ_AHEAD_WINDOW_BYTES);
  }

  /** True if at most half of the window is prefetched and no prefetch is being planned. */
  get needsPrefetch(): boolean {
    return !this.isPlanning && (this.prefetchedUntil - this.readBytes) * 2 <= this.windowBytes;
  }
}

export class ReadAheadTracker {
  readonly #reads: LruMap<string, SequentialRead>;

  constructor(countMax: number) {
    this.#reads = new LruMap(countMax);
  }

  get count(): number {
    return this.#reads.size;
  }

  /** Removes and returns the reader whose last page ended at `offset`, or null if there is none. */
  take(streamId: number, offset: number): SequentialRead | null {
    const key = keyOf(streamId, offset);
    const read = this.#reads.get(key);
    this.#reads.delete(key);
    return read ?? null;
  }

  /** Notes that the reader's page ended at `offset`. If several readers are there, keeps the one that has read the most. */
  note(streamId: number, offset: number, read: SequentialRead): void {
    const key = keyOf(streamId, offset);
    const other = this.#reads.get(key);
    this.#reads.set(key, other !== undefined && other.readBytes > read.readBytes ? other : read);
  }
}

function keyOf(streamId: number, offset: number): string {
  return `${streamId}:${offset}`;
}
