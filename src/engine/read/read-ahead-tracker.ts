/**
 * Detects sequential readers, and divides the read-ahead budget among them. A reader is identified by the offset at which its last
 * page ended, because its next page starts there. A first page or a random access does not count as sequential.
 *
 * A reader's share of the budget is its share of what all readers have read during its recent pages. Its window grows to that share
 * with what it has read, so a reader that stops early wastes little.
 *
 * This is only a heuristic. Forgetting a reader, or confusing two at the same offset, costs one request or a few bytes. The
 * number of readers is bounded, and the least recently active one is evicted first.
 */

import { PrunedMap } from "../../lib/collections/pruned-map.ts";
import type { ObjectEntry } from "../../metadata/state/entries.ts";
import { READ_AHEAD_STEP_BYTES } from "./limits.ts";
import type { IsLiveObject } from "./live-objects.ts";

/** A window is at most this many times what its reader has read. Growing by less costs a round trip for each doubling. */
const WINDOW_GROWTH = 8;

/** The state of one sequential reader. Byte positions count from the start of its first page. */
export class SequentialRead {
  /** The total size of its pages so far. */
  readBytes = 0;
  /** The position up to which data is believed to be prefetched. */
  prefetchedUntil = 0;
  /** How much to prefetch. */
  windowBytes = 0;
  /** How much all readers had read after its last page, and how much of that the others read between its last two pages. */
  totalBytes = 0;
  otherBytes = 0;
  /** Sums of its own pages and of what the others read between them, in which older terms have faded. */
  recentBytes = 0;
  recentOtherBytes = 0;
  /** True while the index is being read to decide what to prefetch. */
  isPlanning = false;
  /** The object of its last page, followed by those that probably continue the stream. */
  objects: ObjectEntry[] = [];

  /** The window is refilled in steps of at least this size, to keep requests large. */
  get stepBytes(): number {
    return Math.min(this.windowBytes / 2, READ_AHEAD_STEP_BYTES);
  }

  /** True if a step of the window is not prefetched and no prefetch is being planned. */
  get needsPrefetch(): boolean {
    return !this.isPlanning && this.prefetchedUntil - this.readBytes <= this.windowBytes - this.stepBytes;
  }
}

export class ReadAheadTracker {
  readonly #reads: PrunedMap<string, SequentialRead>;
  #totalBytes = 0;

  constructor(
    countMax: number,
    private readonly budgetBytes: () => number,
    isLive: IsLiveObject,
  ) {
    this.#reads = new PrunedMap(countMax, (_key, { objects }) => objects.some(({ objectId }) => isLive(objectId)));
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
  note(streamId: number, offset: number, read: SequentialRead, pageBytes: number): void {
    const isFirst = read.readBytes === 0;
    read.otherBytes = isFirst ? 0 : this.#totalBytes - read.totalBytes;
    const weight = Math.exp((-2 * pageBytes) / Math.max(1, this.budgetBytes()));
    read.recentBytes = isFirst ? 0 : read.recentBytes * weight + pageBytes;
    read.recentOtherBytes = read.recentOtherBytes * weight + read.otherBytes;
    read.readBytes += pageBytes;
    const share = read.recentBytes / Math.max(1, read.recentBytes + read.recentOtherBytes);
    read.windowBytes = Math.min(read.readBytes * WINDOW_GROWTH, this.budgetBytes() * share);
    this.#totalBytes += pageBytes;
    read.totalBytes = this.#totalBytes;
    const key = keyOf(streamId, offset);
    const other = this.#reads.get(key);
    this.#reads.set(key, other !== undefined && other.readBytes > read.readBytes ? other : read);
  }
}

function keyOf(streamId: number, offset: number): string {
  return `${streamId}:${offset}`;
}
