/**
 * Pages that are kept for readers who ask for the same one: many at a tail, many that catch up from the
 * start. Each holder keeps its last page by itself; this bounds them all together. The oldest go first.
 *
 * A page shares memory with WAL segments and fetched blocks. These live as long as it does, whatever cache has evicted
 * them: so it counts with all of them, however little it takes of each.
 */
import { assert } from "../../lib/assert.ts";
import { RecentMap } from "../../lib/collections/lru-map.ts";
import { MIB } from "../../lib/limits.ts";
import type { PageSlice } from "./page-builder.ts";

/** Pages of all streams together that are kept for readers who ask for the same one. */
const KEPT_PAGES_BYTES_MAX = 32 * MIB;

/** What a kept page costs beside its bytes. */
const PAGE_OVERHEAD_BYTES = 512;

/** Keeps one page at a time, and lets go of it when told to. */
export interface PageHolder {
  releasePage(): void;
}

export class KeptPages {
  /** What the page of each holder counts with, oldest first. */
  readonly #pages = new RecentMap<PageHolder, number>(Number.POSITIVE_INFINITY);
  #sizeBytes = 0;

  constructor(readonly sizeBytesMax = KEPT_PAGES_BYTES_MAX) {}

  /** Bytes that the pages keep in memory, about. */
  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /**
   * Notes that `holder` keeps a page of these slices in place of its last one, with `encodedBytes` for what is encoded of
   * it, and makes the oldest holders let go of theirs where that is too much.
   */
  add(holder: PageHolder, slices: readonly PageSlice[], encodedBytes: number): void {
    this.remove(holder);
    const sizeBytes = bufferBytesOf(slices) + encodedBytes + PAGE_OVERHEAD_BYTES;
    if (sizeBytes > this.sizeBytesMax) {
      // Not at the cost of all others.
      holder.releasePage();
      return;
    }
    this.#pages.set(holder, sizeBytes);
    this.#sizeBytes += sizeBytes;
    while (this.#sizeBytes > this.sizeBytesMax) {
      const oldest = this.#pages.oldestKey;
      assert(oldest !== undefined, "bytes that count are those of a page");
      this.remove(oldest);
      oldest.releasePage();
    }
  }

  /** `holder` keeps no page any more. */
  remove(holder: PageHolder): void {
    this.#sizeBytes -= this.#pages.get(holder) ?? 0;
    this.#pages.delete(holder);
  }
}

/** Of all buffers that the slices lie in; those in the same one are neighbours. */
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
