/** Finds the items of a fixed list by their 32-bit hashes. An item can have any number of hashes, and each takes eight bytes. */
import { assert } from "../assert.ts";

/** A hash and an index below this fit into the 53 bits of a number. */
const ITEMS_MAX = 2 ** 21;
/** A search costs about as much as going through this many keys. */
const KEYS_PER_SEARCH = 10;

export type HashOfItem = readonly [hash: number, index: number];

export class SortedHashes {
  /** Each is a hash times `ITEMS_MAX`, plus the index of its item. */
  readonly #keys: Float64Array;

  constructor(hashes: readonly HashOfItem[]) {
    const keys = hashes.map(([hash, index]) => {
      assert(index < ITEMS_MAX, "an index fits beside its hash");
      return hash * ITEMS_MAX + index;
    });
    this.#keys = new Float64Array(keys).sort();
  }

  /** Returns an item's index for each of its hashes that is wanted, in no particular order. */
  find(wanted: ReadonlySet<number>): number[] {
    const keys = this.#keys;
    const indexes: number[] = [];
    if (wanted.size * KEYS_PER_SEARCH > keys.length) {
      for (const key of keys) if (wanted.has(Math.floor(key / ITEMS_MAX))) indexes.push(key % ITEMS_MAX);
      return indexes;
    }
    for (const hash of wanted) {
      const lowestKey = hash * ITEMS_MAX;
      for (let at = this.#countBelow(lowestKey); at < keys.length; at++) {
        const index = (keys[at] ?? 0) - lowestKey;
        if (index >= ITEMS_MAX) break;
        indexes.push(index);
      }
    }
    return indexes;
  }

  /** Hashes are spread evenly, so the answer is near this guess. A binary search would miss the CPU's cache at each step. */
  #countBelow(key: number): number {
    const keys = this.#keys;
    let count = Math.floor((key / 2 ** 53) * keys.length);
    while (count > 0 && (keys[count - 1] ?? 0) >= key) count -= 1;
    while (count < keys.length && (keys[count] ?? 0) < key) count += 1;
    return count;
  }
}
