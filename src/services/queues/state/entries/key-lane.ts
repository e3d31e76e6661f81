/** The ready entries of one key in a fair queue. Pure. */
import { IndexedHeap } from "../../../../lib/collections/indexed-heap.ts";
import { type Entry, priorityOf } from "./entry.ts";
import { isRetry } from "./ready-order.ts";

/** No queue ingests this many jobs between two loads, so a higher priority outweighs any rank. */
const RANKS_PER_PRIORITY = 2 ** 44;

/** Each job of a flood may have a key of its own, and a heap takes more memory than an entry. So a single entry gets none. */
type Entries = IndexedHeap<Entry> | Entry | null;

/** Of one key's entries, the one with the lowest goes first. */
export function urgencyRankOf(entry: Entry): number {
  return entry.rank - priorityOf(entry) * RANKS_PER_PRIORITY;
}

export class KeyLane {
  heapIndex = -1;
  /** The lane's key in the heap of `KeyTurns`. */
  order = 0;
  /** Of equal lanes, the one with the lowest turn goes first. */
  turn = 0;
  /** Retries and first attempts of the same priority alternate, so that neither can starve the others. */
  isFreshTurn = false;
  #fresh: Entries = null;
  #retries: Entries = null;

  add(entry: Entry): void {
    if (isRetry(entry)) this.#retries = withEntry(this.#retries, entry);
    else this.#fresh = withEntry(this.#fresh, entry);
  }

  remove(entry: Entry): void {
    if (isRetry(entry)) this.#retries = withoutEntry(this.#retries, entry);
    else this.#fresh = withoutEntry(this.#fresh, entry);
  }

  peek(): Entry | undefined {
    const fresh = firstOf(this.#fresh);
    const retry = firstOf(this.#retries);
    if (fresh === undefined || retry === undefined) return fresh ?? retry;
    if (priorityOf(fresh) === priorityOf(retry)) return this.isFreshTurn ? fresh : retry;
    return priorityOf(fresh) > priorityOf(retry) ? fresh : retry;
  }

  /** Looks at every entry. */
  findLeastUrgent(): Entry | undefined {
    let last: Entry | undefined;
    for (const entry of [...listOf(this.#fresh), ...listOf(this.#retries)]) {
      if (last === undefined || urgencyRankOf(entry) > urgencyRankOf(last)) last = entry;
    }
    return last;
  }
}

function withEntry(entries: Entries, entry: Entry): Entries {
  if (entries === null) return entry;
  const heap = entries instanceof IndexedHeap ? entries : new IndexedHeap(urgencyRankOf);
  if (!(entries instanceof IndexedHeap)) heap.push(entries);
  heap.push(entry);
  return heap;
}

function withoutEntry(entries: Entries, entry: Entry): Entries {
  if (!(entries instanceof IndexedHeap)) return null;
  entries.remove(entry);
  return entries.size === 0 ? null : entries;
}

function firstOf(entries: Entries): Entry | undefined {
  return entries instanceof IndexedHeap ? entries.peek() : (entries ?? undefined);
}

function listOf(entries: Entries): readonly Entry[] {
  if (entries instanceof IndexedHeap) return entries.items;
  return entries === null ? [] : [entries];
}
