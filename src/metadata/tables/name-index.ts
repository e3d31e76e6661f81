/**
 * An index of stream names in UTF-8 byte order, for prefix listing.
 *
 * JavaScript compares UTF-16 code units, which differs from UTF-8 order only when a surrogate pair (U+10000 and up) is compared
 * with U+E000 to U+FFFF. Names are therefore stored under a key that swaps those two ranges. This allows the native string
 * comparison, which is many times faster than a custom one. For nearly every name, the key is the name itself.
 */
import { SortedMap, sortedMapOf } from "../../lib/collections/sorted-map.ts";
import { NameHints } from "./name-hints.ts";

const MOVED_UNITS = /[\ud800-\uffff]/;

/** Returns a key whose code unit order matches the UTF-8 byte order of `name`. */
export function sortKeyOf(name: string): string {
  if (!MOVED_UNITS.test(name)) return name;
  const units = Array.from({ length: name.length }, (_, i) => moveUnit(name.charCodeAt(i)));
  return String.fromCharCode(...units);
}

/** Moves surrogates above U+E000 to U+FFFF, which is where their characters sort in UTF-8. */
function moveUnit(unit: number): number {
  if (unit < 0xd800) return unit;
  return unit >= 0xe000 ? unit - 0x800 : unit + 0x2000;
}

function compareKeys(left: string, right: string): number {
  if (left < right) return -1;
  return left === right ? 0 : 1;
}

/** Maximum number of keys per tree node. */
const NODE_KEYS_MAX = 64;

/** Maps names to ids in a single tree. A lookup of scattered names among a million takes about 12 µs, which `hint` can avoid. */
export class NameIndex {
  /** Keyed by sort key, as are the hints. */
  #ids = new SortedMap<string, number>(undefined, compareKeys, NODE_KEYS_MAX);
  #hints = new NameHints();
  #loading: { readonly keys: string[]; readonly ids: number[] } = { keys: [], ids: [] };

  get(name: string): number | null {
    return this.#ids.get(sortKeyOf(name)) ?? null;
  }

  /** Returns the id that probably has this name. The caller must check it, and call `get` if it is wrong or null. */
  hint(name: string): number | null {
    return this.#hints.get(sortKeyOf(name));
  }

  add(name: string, streamId: number): void {
    const key = sortKeyOf(name);
    this.#ids.set(key, streamId);
    this.#hints.add(key, streamId);
  }

  /** Bulk-load version of `add`, for an empty index. The names are not visible until `loaded` is called. */
  load(name: string, streamId: number): void {
    this.#loading.keys.push(sortKeyOf(name));
    this.#loading.ids.push(streamId);
  }

  /**
   * Builds the tree in one pass, which saves seven seconds for a million names. The keys are sorted alone, because a comparator
   * is several times slower, and the hints then supply their ids.
   */
  loaded(): void {
    const { keys, ids } = this.#loading;
    this.#loading = { keys: [], ids: [] };
    this.#hints = new NameHints(keys.length);
    const unhinted = new Map<string, number>();
    keys.forEach((key, at) => {
      const id = ids[at] ?? 0;
      if (!this.#hints.add(key, id)) unhinted.set(key, id);
    });
    const sortedIds = keys.sort().map((key) => unhinted.get(key) ?? this.#hints.get(key) ?? 0);
    this.#ids = sortedMapOf(keys, sortedIds, NODE_KEYS_MAX, compareKeys);
  }

  remove(name: string): void {
    const key = sortKeyOf(name);
    this.#ids.delete(key);
    this.#hints.remove(key);
  }

  /** Ids of the names that begin with `prefix` and are greater than `after`, ascending by name. */
  *idsFrom(prefix: string, after: string | null): Generator<number> {
    const prefixKey = sortKeyOf(prefix);
    const afterKey = after === null ? null : sortKeyOf(after);
    const start = afterKey !== null && afterKey > prefixKey ? afterKey : prefixKey;
    for (const [key, streamId] of this.#ids.entries(start)) {
      if (!key.startsWith(prefixKey)) return;
      if (key !== afterKey) yield streamId;
    }
  }
}
