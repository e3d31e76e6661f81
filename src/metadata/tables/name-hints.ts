/**
 * A hash table from names to ids that may be wrong: it omits a name whose slots are taken, and confuses names with equal
 * hashes. The caller checks each hint and falls back to the tree of `NameIndex`. So names that are chosen to collide cost no more than
 * a search of that tree.
 *
 * A hint takes one memory access, where the tree takes dozens. The table is a typed array, because the garbage collector would
 * rescan a `Map` after each create (see `PagedIdMap`).
 */

/** A name is in one of this many slots, starting at the one that its hash selects. About one name in 300 finds none free. */
const PROBES_MAX = 8;
const SLOT_BITS_MIN = 6;
/** The hash in a free slot. Hashes are odd. */
const FREE = 0;

export class NameHints {
  #slotBits: number;
  /** Two numbers per slot: a hash and an id. At most half of the slots are in use. */
  #slots: Float64Array;
  #count = 0;

  /** Up to `capacity` names, the table does not grow, so it keeps every name that `add` has accepted. */
  constructor(capacity = 0) {
    this.#slotBits = Math.max(SLOT_BITS_MIN, 33 - Math.clz32(capacity));
    this.#slots = newSlots(this.#slotBits);
  }

  /** Returns the id that probably has this name, or null if the table has none. */
  get(name: string): number | null {
    const hash = hashOf(name);
    const at = this.#find(hash, hash);
    return at < 0 ? null : (this.#slots[at + 1] ?? null);
  }

  /** Returns false if the name is omitted. */
  add(name: string, id: number): boolean {
    if (this.#count >= 1 << (this.#slotBits - 1)) this.#grow();
    const hash = hashOf(name);
    return this.#find(hash, hash) < 0 && this.#insert(hash, id);
  }

  /** Also removes the hint of another name with the same hash. */
  remove(name: string): void {
    const hash = hashOf(name);
    const at = this.#find(hash, hash);
    if (at < 0) return;
    this.#slots[at] = FREE;
    this.#count -= 1;
  }

  /** Returns the position of the first slot for `hash` that holds `wanted`, or -1. */
  #find(hash: number, wanted: number): number {
    const first = (hash >>> (32 - this.#slotBits)) * 2;
    for (let at = first; at < first + PROBES_MAX * 2; at += 2) if (this.#slots[at] === wanted) return at;
    return -1;
  }

  #insert(hash: number, id: number): boolean {
    const at = this.#find(hash, FREE);
    if (at < 0) return false;
    this.#slots[at] = hash;
    this.#slots[at + 1] = id;
    this.#count += 1;
    return true;
  }

  /** Slots are selected by the high bits of a hash, so this reads and writes memory in order. */
  #grow(): void {
    const old = this.#slots;
    this.#slotBits += 1;
    this.#slots = newSlots(this.#slotBits);
    this.#count = 0;
    for (let at = 0; at < old.length; at += 2) {
      const hash = old[at] ?? FREE;
      if (hash !== FREE) this.#insert(hash, old[at + 1] ?? 0);
    }
  }
}

/** Adds slots at the end, so that probing never wraps around. */
function newSlots(slotBits: number): Float64Array {
  return new Float64Array((2 ** slotBits + PROBES_MAX) * 2);
}

/** FNV-1a over the code units, and a final multiplication that carries the last units into the high bits. */
function hashOf(name: string): number {
  let hash = 0x811c9dc5 | 0;
  for (let at = 0; at < name.length; at++) hash = Math.imul(hash ^ name.charCodeAt(at), 0x01000193);
  return (Math.imul(hash ^ (hash >>> 15), 0x85ebca6b) | 1) >>> 0;
}
