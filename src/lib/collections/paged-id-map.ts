/** Ids per page. Smaller pages use more memory; larger pages lengthen each garbage collection. */
const PAGE_IDS = 256;

/**
 * A map for millions of sequentially assigned ids, stored in pages of adjacent ids.
 *
 * A single `Map` causes long garbage collector pauses. After one `set`, the next young-generation collection scans the whole
 * table without yielding, which blocks the event loop for about 20 ms per million entries (JavaScriptCore, Bun 1.4). With
 * pages, the collector scans only the modified pages and can yield between them.
 */
export class PagedIdMap<Value> {
  /** Keyed by page number. Empty pages are removed. */
  readonly #pages = new Map<number, Map<number, Value>>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(id: number): Value | undefined {
    return this.#pages.get(pageNumberOf(id))?.get(id);
  }

  set(id: number, value: Value): void {
    let page = this.#pages.get(pageNumberOf(id));
    if (page === undefined) {
      page = new Map();
      this.#pages.set(pageNumberOf(id), page);
    }
    if (!page.has(id)) this.#size++;
    page.set(id, value);
  }

  delete(id: number): void {
    const page = this.#pages.get(pageNumberOf(id));
    if (!page?.delete(id)) return;
    this.#size--;
    if (page.size === 0) this.#pages.delete(pageNumberOf(id));
  }

  /**
   * Iterates page by page. The map may change during iteration: an id that stays is visited once, with its current value; a
   * deleted id is skipped; and an added id may or may not be visited.
   */
  *values(): Generator<Value> {
    for (const page of this.#pages.values()) yield* page.values();
  }
}

function pageNumberOf(id: number): number {
  return Math.floor(id / PAGE_IDS);
}
