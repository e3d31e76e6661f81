/** Ids of one page. Smaller pages cost memory, larger ones time in each collection. */
const PAGE_IDS = 256;

/**
 * A map for millions of ids that were handed out in sequence, kept in pages of neighbouring ids.
 *
 * One `Map` would do, but for the garbage collector: after a single `set`, the next collection of young objects scans the
 * whole table in one piece, which stops the event loop for some 20 ms per million entries (JavaScriptCore, Bun 1.4). Here it
 * scans only the pages that were written, and can let the program run between two of them.
 */
export class IdMap<Value> {
  /** By page number; none is empty. */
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
   * Page by page. The map may change meanwhile: an id that stays in it is met once, with the value that it has by then, a
   * deleted one no more, and an added one perhaps.
   */
  *values(): Generator<Value> {
    for (const page of this.#pages.values()) yield* page.values();
  }
}

function pageNumberOf(id: number): number {
  return Math.floor(id / PAGE_IDS);
}
