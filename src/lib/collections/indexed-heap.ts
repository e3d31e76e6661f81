/** A binary min-heap whose items know their position, so that any of them can be removed. An item is in at most one heap at a time. */

export interface HeapItem {
  /** -1 while the item is in no heap. */
  heapIndex: number;
}

export class IndexedHeap<Item extends HeapItem> {
  readonly #items: Item[] = [];

  /** An item's key must not change while it is in the heap. */
  constructor(private readonly keyOf: (item: Item) => number) {}

  get size(): number {
    return this.#items.length;
  }

  /** In no particular order. */
  get items(): readonly Item[] {
    return this.#items;
  }

  /** Returns the item with the lowest key. */
  peek(): Item | undefined {
    return this.#items[0];
  }

  push(item: Item): void {
    this.#items.push(item);
    this.#sift(item, this.#items.length - 1);
  }

  /** The item must be in this heap, or in none. */
  remove(item: Item): void {
    const index = item.heapIndex;
    if (index < 0) return;
    item.heapIndex = -1;
    const last = this.#items.pop();
    if (last !== undefined && last !== item) this.#sift(last, index);
  }

  /** Moves the item up or down from the free position `start`. */
  #sift(item: Item, start: number): void {
    const items = this.#items;
    const key = this.keyOf(item);
    let at = start;
    while (at > 0) {
      const parent = items[(at - 1) >> 1];
      if (parent === undefined || this.keyOf(parent) <= key) break;
      at = this.#move(parent, at);
    }
    for (let left = items[2 * at + 1]; left !== undefined && at >= start; left = items[2 * at + 1]) {
      const right = items[2 * at + 2];
      const child = right !== undefined && this.keyOf(right) < this.keyOf(left) ? right : left;
      if (this.keyOf(child) >= key) break;
      at = this.#move(child, at);
    }
    this.#move(item, at);
  }

  /** Returns the position that the item had. */
  #move(item: Item, to: number): number {
    const from = item.heapIndex;
    this.#items[to] = item;
    item.heapIndex = to;
    return from;
  }
}
