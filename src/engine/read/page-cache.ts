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
  readonly holder: PageHolder;
  readonly buffers: readonly ArrayBufferLike[];
}

export class PageCache {
  /**
   * The pages, and an entry without a value for each buffer. A buffer's entry is newer than all pages that use it, so those are evicted
   * first, and the last of them deletes it.
   */
  readonly #entries: LruMap<PageHolder | ArrayBufferLike, CachedPage | null>;
  /** The number of each buffer's uses by pages. */
  readonly #useCounts = new Map<ArrayBufferLike, number>();

  constructor(sizeBytesMax: number = AMPLE_BUDGETS.pageCacheBytes) {
    this.#entries = new LruMap(sizeBytesMax, (_key, page) => {
      if (page === null) return;
      this.#releaseBuffers(page);
      page.holder.releasePage();
    });
  }

  get sizeBytesMax(): number {
    return this.#entries.capacity;
  }

  /** An estimate of the memory that the pages retain. */
  get sizeBytes(): number {
    return this.#entries.weight;
  }

  resize(bytesMax: number): void {
    this.#entries.resize(bytesMax);
  }

  /**
   * Notes that `holder` has replaced its page with one made of `slices`, whose encoded form takes `encodedBytes`. Evicts the
   * oldest pages if the cache is then over its limit.
   */
  add(holder: PageHolder, slices: readonly PageSlice[], encodedBytes: number): void {
    this.remove(holder);
    const buffers = buffersOf(slices);
    const ownBytes = encodedBytes + PAGE_OVERHEAD_BYTES;
    if (buffers.reduce((sum, { byteLength }) => sum + byteLength, ownBytes) > this.sizeBytesMax) {
      // Do not evict every other page for one that cannot fit.
      holder.releasePage();
      return;
    }
    for (const buffer of buffers) this.#useCounts.set(buffer, (this.#useCounts.get(buffer) ?? 0) + 1);
    this.#entries.set(holder, { holder, buffers }, ownBytes);
    for (const buffer of buffers) this.#entries.set(buffer, null, buffer.byteLength);
  }

  /** Notes that `holder` no longer has a page. */
  remove(holder: PageHolder): void {
    const page = this.#entries.get(holder) ?? null;
    if (page === null) return;
    this.#entries.delete(holder);
    this.#releaseBuffers(page);
  }

  #releaseBuffers({ buffers }: CachedPage): void {
    for (const buffer of buffers) {
      const useCount = this.#useCounts.get(buffer);
      assert(useCount !== undefined, "the buffers of a cached page are charged");
      if (useCount > 1) this.#useCounts.set(buffer, useCount - 1);
      else {
        this.#useCounts.delete(buffer);
        this.#entries.delete(buffer);
      }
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
