/**
 * Bounds the total memory of pages that are cached for readers who request the same page, such as many readers at a tail or
 * catching up from the start. Each holder stores its own last page. The oldest pages are evicted first.
 *
 * A page shares memory with WAL segments and fetched blocks, and retains them even after other caches have evicted them. So each
 * such buffer is charged in full, however little of it is used, but only once for all the pages that share it.
 */

import { AMPLE_BUDGETS } from "../../domain/memory/memory-budgets.ts";
import { assert } from "../../lib/assert.ts";
import { LruMap } from "../../lib/collections/lru-map.ts";
import type { PageSlice } from "./page-builder.ts";

/** The memory that a cached page takes in addition to its bytes. */
const PAGE_OVERHEAD_BYTES = 512;

/** Holds one page at a time and releases it on request. */
export interface PageHolder {
  releasePage(): void;
}

interface CachedPage {
  readonly buffers: readonly ArrayBufferLike[];
  /** Without the buffers. */
  readonly ownBytes: number;
}

export class PageCache {
  /** Oldest first. */
  readonly #pages = new LruMap<PageHolder, CachedPage>(Number.POSITIVE_INFINITY);
  /** The size that was charged for each buffer, and the number of its uses by pages. */
  readonly #buffers = new Map<ArrayBufferLike, { readonly sizeBytes: number; useCount: number }>();
  #sizeBytes = 0;

  constructor(readonly sizeBytesMax: number = AMPLE_BUDGETS.pageCacheBytes) {}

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
    const page = { buffers: buffersOf(slices), ownBytes: encodedBytes + PAGE_OVERHEAD_BYTES };
    if (page.buffers.reduce((sum, { byteLength }) => sum + byteLength, page.ownBytes) > this.sizeBytesMax) {
      // Do not evict every other page for one that cannot fit.
      holder.releasePage();
      return;
    }
    this.#pages.set(holder, page);
    this.#sizeBytes += page.ownBytes;
    for (const buffer of page.buffers) {
      const shared = this.#buffers.get(buffer);
      if (shared === undefined) {
        this.#buffers.set(buffer, { sizeBytes: buffer.byteLength, useCount: 1 });
        this.#sizeBytes += buffer.byteLength;
      } else shared.useCount += 1;
    }
    while (this.#sizeBytes > this.sizeBytesMax) {
      const oldest = this.#pages.oldestKey;
      assert(oldest !== undefined, "a cache with a nonzero size has a page");
      this.remove(oldest);
      oldest.releasePage();
    }
  }

  /** Notes that `holder` no longer has a page. */
  remove(holder: PageHolder): void {
    const page = this.#pages.get(holder);
    if (page === undefined) return;
    this.#pages.delete(holder);
    this.#sizeBytes -= page.ownBytes;
    for (const buffer of page.buffers) {
      const shared = this.#buffers.get(buffer);
      assert(shared !== undefined, "the buffers of a cached page are charged");
      shared.useCount -= 1;
      if (shared.useCount > 0) continue;
      this.#buffers.delete(buffer);
      this.#sizeBytes -= shared.sizeBytes;
    }
  }
}

/** Returns the buffers under the slices. Slices that share a buffer are adjacent. */
function buffersOf(slices: readonly PageSlice[]): ArrayBufferLike[] {
  const buffers: ArrayBufferLike[] = [];
  for (const { batch } of slices) {
    const { buffer } = batch.bytes;
    if (buffer !== buffers.at(-1)) buffers.push(buffer);
  }
  return buffers;
}
