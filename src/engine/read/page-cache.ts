/**
 * Bounds the total memory of pages that are cached for readers who request the same page, such as many readers at a tail or
 * catching up from the start. Each holder stores its own last page. The oldest pages are evicted first.
 *
 * A page shares memory with WAL segments and fetched blocks, and retains them even after other caches have evicted them. So it
 * is charged for those buffers in full, however little of each it uses.
 */
import { assert } from "../../lib/assert.ts";
import { LruMap } from "../../lib/collections/lru-map.ts";
import { MIB } from "../../lib/limits.ts";
import type { PageSlice } from "./page-builder.ts";

/** The size limit for the cached pages of all streams together. */
const PAGE_CACHE_BYTES_MAX = 32 * MIB;

/** The memory that a cached page takes in addition to its bytes. */
const PAGE_OVERHEAD_BYTES = 512;

/** Holds one page at a time and releases it on request. */
export interface PageHolder {
  releasePage(): void;
}

export class PageCache {
  /** The size charged for each holder's page, oldest first. */
  readonly #pages = new LruMap<PageHolder, number>(Number.POSITIVE_INFINITY);
  #sizeBytes = 0;

  constructor(readonly sizeBytesMax = PAGE_CACHE_BYTES_MAX) {}

  /** An estimate of the memory that the pages retain. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /**
   * Notes that `holder` has replaced its page with one made of `slices`, whose encoded form takes `encodedBytes`. Evicts the
   * oldest pages if the cache is then over its limit.
   */
  add(holder: PageHolder, slices: readonly PageSlice[], encodedBytes: number): void {
    this.remove(holder);
    const sizeBytes = bufferBytesOf(slices) + encodedBytes + PAGE_OVERHEAD_BYTES;
    if (sizeBytes > this.sizeBytesMax) {
      // Do not evict every other page for one that cannot fit.
      holder.releasePage();
      return;
    }
    this.#pages.set(holder, sizeBytes);
    this.#sizeBytes += sizeBytes;
    while (this.#sizeBytes > this.sizeBytesMax) {
      const oldest = this.#pages.oldestKey;
      assert(oldest !== undefined, "a cache with a nonzero size has a page");
      this.remove(oldest);
      oldest.releasePage();
    }
  }

  /** Notes that `holder` no longer has a page. */
  remove(holder: PageHolder): void {
    this.#sizeBytes -= this.#pages.get(holder) ?? 0;
    this.#pages.delete(holder);
  }
}

/** Sums the sizes of the buffers under the slices. Slices that share a buffer are adjacent. */
function bufferBytesOf(slices: readonly PageSlice[]): number {
  let sum = 0;
  let last: ArrayBufferLike | null = null;
  for (const { batch } of slices) {
    const { buffer } = batch.bytes;
    if (buffer !== last) sum += buffer.byteLength;
    last = buffer;
  }
  return sum;
}
