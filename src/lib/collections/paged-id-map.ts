/** Ids per page. A page takes 8 bytes for each, however few of them are in use. */
const PAGE_IDS = 64;

/**
 * A map for millions of sequentially assigned ids, stored in arrays of adjacent ids.
 *
 * A single `Map` takes four times the memory, and causes long garbage collector pauses. After one `set`, the next
 * young-generation collection scans the whole table without yielding, which blocks the event loop for about 20 ms per million
 * entries (JavaScriptCore, Bun 1.5). With pages, the collector scans only the modified pages and can yield between them.
 */
export class PagedIdMap<Value extends NonNullable<unknown>> {
  /** Keyed by page number. Empty pages are removed. */
  readonly #pages = new Map<number, (Value | undefined)[]>();
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get(id: number): Value | undefined {
    const number = pageNumberOf(id);
    return this.#pages.get(number)?.[id - number * PAGE_IDS];
  }

  set(id: number, value: Value): void {
    const number = pageNumberOf(id);
    let page = this.#pages.get(number);
    if (page === undefined) {
      page = new Array<Value | undefined>(PAGE_IDS).fill(undefined);
      this.#pages.set(number, page);
    }
    const at = id - number * PAGE_IDS;
    if (page[at] === undefined) this.#size++;
    page[at] = value;
  }

  delete(id: number): void {
    const number = pageNumberOf(id);
    const page = this.#pages.get(number);
    const at = id - number * PAGE_IDS;
    if (page?.[at] === undefined) return;
    page[at] = undefined;
    this.#size--;
    if (page.every((value) => value === undefined)) this.#pages.delete(number);
  }

  /**
   * Iterates page by page. The map may change during iteration: an id that stays is visited once, a deleted id is skipped, and an
   * added id may or may not be visited.
   */
  *ids(): Generator<number> {
    for (const [number, page] of this.#pages) {
      for (let at = 0; at < PAGE_IDS; at++) if (page[at] !== undefined) yield number * PAGE_IDS + at;
    }
  }
}

function pageNumberOf(id: number): number {
  return Math.floor(id / PAGE_IDS);
}
