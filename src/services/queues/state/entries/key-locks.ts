/**
 * The keys that stay busy although their jobs have ended. Pure.
 *
 * A cancel ends a running job at once, but cannot stop its handler. So the delivery leaves a *hold* on the job's key, which keeps the key's
 * next job waiting as the lease did. `EntryTable` releases the hold when the worker sends any outcome of that delivery, or at `untilMs`.
 * That is when the lease would have expired, but at most `KEY_HOLD_MS_MAX` after the cancel.
 */
import { assert } from "../../../../lib/assert.ts";
import { type HeapItem, IndexedHeap } from "../../../../lib/collections/indexed-heap.ts";
import type { DeliveryId, KeyHold, KeyHoldRow } from "../format/record.ts";

export class KeyHolds {
  readonly #byDelivery = new Map<string, KeyHold & HeapItem>();
  readonly #byTime = new IndexedHeap<KeyHold & HeapItem>((hold) => hold.untilMs);
  /** The number of holds by `keyHash`. An ordered key has several if one SQS receive has leased several of its jobs. */
  readonly #counts = new Map<number, number>();
  readonly #changed = new Map<string, KeyHoldRow>();

  get size(): number {
    return this.#byDelivery.size;
  }

  get hasChanges(): boolean {
    return this.#changed.size > 0;
  }

  /** The hold that ends first. */
  get earliest(): KeyHold | undefined {
    return this.#byTime.peek();
  }

  /** Whether this key of an ordered queue is held. */
  has(keyHash: number): boolean {
    return this.#counts.has(keyHash);
  }

  all(): Iterable<KeyHold> {
    return this.#byDelivery.values();
  }

  /** Replaces any earlier hold of the same delivery. */
  put(row: KeyHold): void {
    this.remove(row);
    const hold = { ...row, heapIndex: -1 };
    this.#byDelivery.set(nameOf(hold), hold);
    this.#byTime.push(hold);
    this.#count(hold, 1);
    this.#changed.set(nameOf(hold), hold);
  }

  /** Returns the hold that the delivery had, or null if it had none. */
  remove(delivery: DeliveryId): KeyHold | null {
    const name = nameOf(delivery);
    const hold = this.#byDelivery.get(name);
    if (hold === undefined) return null;
    this.#byDelivery.delete(name);
    this.#byTime.remove(hold);
    this.#count(hold, -1);
    this.#changed.set(name, { streamId: hold.streamId, offset: hold.offset, leaseId: hold.leaseId, isReleased: true });
    return hold;
  }

  takeChanged(): KeyHoldRow[] {
    const rows = [...this.#changed.values()];
    this.#changed.clear();
    return rows;
  }

  #count({ keyHash }: KeyHold, change: 1 | -1): void {
    // In a queue that is not ordered, the hash is 0. The hold then uses one of its key's concurrency slots, which `KeySlots` counts.
    if (keyHash === 0) return;
    const count = (this.#counts.get(keyHash) ?? 0) + change;
    assert(count >= 0, "only a busy key is released");
    if (count === 0) this.#counts.delete(keyHash);
    else this.#counts.set(keyHash, count);
  }
}

function nameOf({ streamId, offset, leaseId }: DeliveryId): string {
  return `${streamId}-${offset}-${leaseId}`;
}
