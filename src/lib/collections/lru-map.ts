/**
 * A map in the order in which its entries were last set, of at most so many: the one that was set longest ago makes room.
 *
 * The order is a doubly linked list. That of a `Map` would do, but the runtime leaves a mark for each deleted key, and walks
 * over all of them to find the first entry: 10 to 50 µs among tens of thousands.
 */
export class RecentMap<K, V> {
  readonly #links = new Map<K, Link<K, V>>();
  #oldest: Link<K, V> | null = null;
  #youngest: Link<K, V> | null = null;

  /** `sizeMax`: at least 1; infinite for an owner that bounds it by something else, such as bytes. */
  constructor(readonly sizeMax: number) {}

  get size(): number {
    return this.#links.size;
  }

  /** Of the entry that was set longest ago; undefined where there is none. */
  get oldestKey(): K | undefined {
    return this.#oldest?.key;
  }

  get(key: K): V | undefined {
    return this.#links.get(key)?.value;
  }

  /** Makes the entry the youngest, also where the key is known. */
  set(key: K, value: V): void {
    let link = this.#links.get(key);
    if (link === undefined) {
      if (this.#oldest !== null && this.size >= this.sizeMax) this.delete(this.#oldest.key);
      link = { key, value, older: null, younger: null };
      this.#links.set(key, link);
    } else {
      link.value = value;
      this.#join(link.older, link.younger);
    }
    this.#join(this.#youngest, link);
    this.#join(link, null);
  }

  /** False where there was none. */
  delete(key: K): boolean {
    const link = this.#links.get(key);
    if (link === undefined) return false;
    this.#join(link.older, link.younger);
    return this.#links.delete(key);
  }

  /** A copy, youngest last. */
  entries(): [K, V][] {
    const entries: [K, V][] = [];
    for (let link = this.#oldest; link !== null; link = link.younger) entries.push([link.key, link.value]);
    return entries;
  }

  /** A copy, youngest last. */
  values(): V[] {
    return this.entries().map(([, value]) => value);
  }

  /** Makes them neighbours; null stands for an end of the list. */
  #join(older: Link<K, V> | null, younger: Link<K, V> | null): void {
    if (older === null) this.#oldest = younger;
    else older.younger = younger;
    if (younger === null) this.#youngest = older;
    else younger.older = older;
  }
}

interface Link<K, V> {
  readonly key: K;
  value: V;
  older: Link<K, V> | null;
  younger: Link<K, V> | null;
}
