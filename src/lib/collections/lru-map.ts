/**
 * A bounded map that evicts the least recently set entry. `get` does not affect the order.
 *
 * The order is kept in a doubly linked list. The insertion order of a `Map` would work, but the runtime leaves a tombstone for
 * each deleted key and scans them all to find the first entry, which takes 10 to 50 µs with tens of thousands of entries.
 */
export class LruMap<K, V> {
  readonly #links = new Map<K, Link<K, V>>();
  #oldest: Link<K, V> | null = null;
  #newest: Link<K, V> | null = null;

  /** `sizeMax` must be at least 1. Pass infinity if the caller enforces another bound, such as bytes. */
  constructor(readonly sizeMax: number) {}

  get size(): number {
    return this.#links.size;
  }

  /** The least recently set key, or undefined if the map is empty. */
  get oldestKey(): K | undefined {
    return this.#oldest?.key;
  }

  get(key: K): V | undefined {
    return this.#links.get(key)?.value;
  }

  /** Inserts or updates the entry and makes it the newest. */
  set(key: K, value: V): void {
    let link = this.#links.get(key);
    if (link === undefined) {
      if (this.#oldest !== null && this.size >= this.sizeMax) this.delete(this.#oldest.key);
      link = { key, value, older: null, newer: null };
      this.#links.set(key, link);
    } else {
      link.value = value;
      this.#join(link.older, link.newer);
    }
    this.#join(this.#newest, link);
    this.#join(link, null);
  }

  /** Returns false if the key was absent. */
  delete(key: K): boolean {
    const link = this.#links.get(key);
    if (link === undefined) return false;
    this.#join(link.older, link.newer);
    return this.#links.delete(key);
  }

  /** Returns a copy, oldest first. */
  entries(): [K, V][] {
    const entries: [K, V][] = [];
    for (let link = this.#oldest; link !== null; link = link.newer) entries.push([link.key, link.value]);
    return entries;
  }

  /** Returns a copy, oldest first. */
  values(): V[] {
    return this.entries().map(([, value]) => value);
  }

  /** Links two entries as neighbours. Null stands for an end of the list. */
  #join(older: Link<K, V> | null, newer: Link<K, V> | null): void {
    if (older === null) this.#oldest = newer;
    else older.newer = newer;
    if (newer === null) this.#newest = older;
    else newer.older = older;
  }
}

interface Link<K, V> {
  readonly key: K;
  value: V;
  older: Link<K, V> | null;
  newer: Link<K, V> | null;
}
