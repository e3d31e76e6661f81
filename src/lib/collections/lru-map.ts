/**
 * A bounded map that evicts the least recently set entry. `get` does not affect the order. Each entry has a weight, such as its
 * size in bytes, and the capacity bounds their sum. By default an entry weighs 1, so the capacity is a number of entries.
 *
 * The order is kept in a doubly linked list. The insertion order of a `Map` would work, but the runtime leaves a tombstone for
 * each deleted key and scans them all to find the first entry, which takes 10 to 50 µs with tens of thousands of entries.
 */
export class LruMap<K, V> {
  readonly #links = new Map<K, Link<K, V>>();
  #oldest: Link<K, V> | null = null;
  #newest: Link<K, V> | null = null;
  #weight = 0;
  #capacity: number;

  /** `onEvicted` is called after an entry has been removed for lack of room, and not after `delete`. It may delete other entries. */
  constructor(
    capacity: number,
    private readonly onEvicted?: (key: K, value: V) => void,
  ) {
    this.#capacity = capacity;
  }

  get capacity(): number {
    return this.#capacity;
  }

  /** The sum of the entries' weights. */
  get weight(): number {
    return this.#weight;
  }

  get size(): number {
    return this.#links.size;
  }

  get(key: K): V | undefined {
    return this.#links.get(key)?.value;
  }

  /** Inserts or updates the entry and makes it the newest. One that is heavier than the capacity is evicted at once, and no other is. */
  set(key: K, value: V, weight = 1): void {
    if (weight > this.#capacity) {
      this.#evict(key, value);
      return;
    }
    let link = this.#links.get(key);
    if (link === undefined) {
      link = { key, value, weight, older: null, newer: null };
      this.#links.set(key, link);
    } else {
      this.#weight -= link.weight;
      link.value = value;
      link.weight = weight;
      this.#join(link.older, link.newer);
    }
    this.#weight += weight;
    this.#append(link);
    this.#evictExcess();
  }

  /** Like `get`, but also makes the entry the newest. */
  touch(key: K): V | undefined {
    const link = this.#links.get(key);
    if (link === undefined) return undefined;
    this.#join(link.older, link.newer);
    this.#append(link);
    return link.value;
  }

  /** Changes the capacity, and evicts what no longer fits. */
  resize(capacity: number): void {
    this.#capacity = capacity;
    this.#evictExcess();
  }

  /** Returns false if the key was absent. */
  delete(key: K): boolean {
    const link = this.#links.get(key);
    if (link === undefined) return false;
    this.#join(link.older, link.newer);
    this.#weight -= link.weight;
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

  #evictExcess(): void {
    while (this.#oldest !== null && this.#weight > this.#capacity) this.#evict(this.#oldest.key, this.#oldest.value);
  }

  #evict(key: K, value: V): void {
    this.delete(key);
    this.onEvicted?.(key, value);
  }

  #append(link: Link<K, V>): void {
    this.#join(this.#newest, link);
    this.#join(link, null);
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
  weight: number;
  older: Link<K, V> | null;
  newer: Link<K, V> | null;
}
