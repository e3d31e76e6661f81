import { LruMap } from "./lru-map.ts";

/** A small map is not worth searching more often. */
const SETS_BETWEEN_PRUNES_MIN = 256;

/**
 * An `LruMap` for entries that become useless without notice, such as facts about a data object that a merge has replaced. A plain one would
 * fill up with those over hours, and then hold its largest size in memory forever.
 *
 * It removes them after as many calls of `set` as it had entries left the last time, so the cost for each call is constant on average.
 */
export class PrunedMap<K, V> extends LruMap<K, V> {
  #setsUntilPrune = SETS_BETWEEN_PRUNES_MIN;

  constructor(
    capacity: number,
    private readonly isUseful: (key: K, value: V) => boolean,
  ) {
    super(capacity);
  }

  override set(key: K, value: V, weight?: number): void {
    this.#setsUntilPrune -= 1;
    if (this.#setsUntilPrune === 0) this.#prune();
    super.set(key, value, weight);
  }

  #prune(): void {
    for (const [key, value] of this.entries()) if (!this.isUseful(key, value)) this.delete(key);
    this.#setsUntilPrune = Math.max(SETS_BETWEEN_PRUNES_MIN, this.size);
  }
}
