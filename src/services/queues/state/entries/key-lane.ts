/** The ready entries of one key in a fair queue. Pure. */
import { IndexedHeap } from "../../../../lib/collections/indexed-heap.ts";
import { type Entry, priorityOf } from "./entry.ts";
import { isRetry } from "./ready-order.ts";

/** No queue ingests this many jobs between two loads, so a higher priority outweighs any rank. */
const RANKS_PER_PRIORITY = 2 ** 44;

/**
 * A lane's retries, or its first attempts. Each job of a flood may have a key of its own, and a heap takes more memory than an entry. So a
 * single entry gets none.
 */
type Part = IndexedHeap<Entry> | Entry | null;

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
  #fresh: Part = null;
  #retries: Part = null;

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

function withEntry(part: Part, entry: Entry): Part {
  if (part === null) return entry;
  const heap = part instanceof IndexedHeap ? part : new IndexedHeap(urgencyRankOf);
  if (!(part instanceof IndexedHeap)) heap.push(part);
  heap.push(entry);
  return heap;
}

function withoutEntry(part: Part, entry: Entry): Part {
  if (!(part instanceof IndexedHeap)) return null;
  part.remove(entry);
  return part.size === 0 ? null : part;
}

function firstOf(part: Part): Entry | undefined {
  return part instanceof IndexedHeap ? part.peek() : (part ?? undefined);
}

function listOf(part: Part): readonly Entry[] {
  if (part instanceof IndexedHeap) return part.items;
  return part === null ? [] : [part];
}
