/**
 * A topic producer's unsent records, sorted by segment and cut into batches. It does no I/O.
 *
 * - No key is in two batches in flight. Each segment's keys are divided into a few stripes, and a batch locks the stripes of its
 *   keys until it is settled. A new layout has new stripes, which the batches in flight lock again, key by key.
 * - A key's records leave in the order in which they were added, because they share a stripe, and a stripe is a FIFO queue.
 * - A segment gets a second concurrent batch only if that batch is full, so light traffic uses few lanes and large batches.
 * - Records without a key have no order, and lock nothing. On a plain stream, all records share one stripe and keep their order.
 */
import { assert } from "../../lib/assert.ts";
import type { KeyMap } from "./key-map.ts";

/** A segment has 2^`STRIPE_BITS` stripes, and so at most that many batches in flight. */
const STRIPE_BITS = 2;
/** Mixes all bits of a hash into the highest ones, so that the stripe is independent of both range and partition. */
const STRIPE_MULTIPLIER = 0x9e3779b1;

export interface BacklogRecord {
  readonly bytes: Uint8Array;
  /** Null if the record has no key. */
  readonly hash: number | null;
  /** The number of records that the producer accepted before this one. */
  readonly ordinal: number;
}

export interface Batch<Item> {
  /** Ascending by ordinal, and never empty. */
  readonly records: readonly Item[];
}

export interface BatchLimits {
  readonly bytesMax: number;
  readonly recordsMax: number;
}

interface Stripe<Item> {
  readonly queue: SegmentQueue<Item>;
  readonly isOrdered: boolean;
  records: Item[];
  bytes: number;
  /** The number of batches in flight that have records of this stripe. */
  batchCount: number;
}

interface SegmentQueue<Item> {
  /** Undefined for the queue of keyless records, whose segment depends on the request. */
  readonly owner: number | null | undefined;
  readonly stripes: Stripe<Item>[];
}

/** The batch being cut. */
interface Cut<Item> {
  records: Item[];
  bytes: number;
  readonly stripes: Set<Stripe<Item>>;
  isFull: boolean;
}

export class TopicBacklog<Item extends BacklogRecord> {
  #limits: BatchLimits;
  #map: KeyMap;
  /** One queue for each entry of the key map, then one for keyless records. */
  #queues: SegmentQueue<Item>[] = [];
  /** The queues that may send a batch, in the order in which they became ready. */
  readonly #ready = new Set<SegmentQueue<Item>>();
  readonly #inFlight = new Map<Batch<Item>, Set<Stripe<Item>>>();

  constructor(map: KeyMap, limits: BatchLimits) {
    this.#map = map;
    this.#limits = limits;
    this.remap(map);
  }

  get map(): KeyMap {
    return this.#map;
  }

  /** The lowest ordinal that is waiting or in flight, or infinity if there is none. */
  get oldestOrdinal(): number {
    let oldest = Number.POSITIVE_INFINITY;
    for (const batch of this.#inFlight.keys()) oldest = Math.min(oldest, firstOrdinal(batch));
    for (const { stripes } of this.#queues) for (const stripe of stripes) oldest = Math.min(oldest, firstOrdinal(stripe));
    return oldest;
  }

  add(record: Item): void {
    const stripe = this.#stripeOf(record);
    stripe.records.push(record);
    stripe.bytes += record.bytes.length;
    if (!this.#ready.has(stripe.queue)) this.#updateReady(stripe.queue);
  }

  /**
   * Cuts the next batch, or returns null if none can be sent now. If more segments are ready than `lanesFree`, the batch also takes
   * records for other segments of the same node.
   */
  take(lanesFree: number, fullOnly: boolean): Batch<Item> | null {
    for (const queue of this.#ready) {
      if (fullOnly && !this.#hasFullBatch(queue)) continue;
      const cut: Cut<Item> = { records: [], bytes: 0, stripes: new Set(), isFull: false };
      const isCombined = this.#ready.size > lanesFree && queue.owner !== undefined;
      const candidates = isCombined ? [...this.#ready].filter(({ owner }) => owner === queue.owner) : [];
      this.#fill(cut, queue);
      for (const other of candidates) if (other !== queue && !cut.isFull) this.#fill(cut, other);
      const batch = { records: cut.stripes.size > 1 ? cut.records.sort(byOrdinal) : cut.records };
      this.#inFlight.set(batch, cut.stripes);
      return batch;
    }
    return null;
  }

  /** Unlocks the keys of a batch that is no longer in flight. */
  settle(batch: Batch<Item>): void {
    const stripes = this.#inFlight.get(batch) ?? [];
    this.#inFlight.delete(batch);
    for (const stripe of stripes) stripe.batchCount -= 1;
    for (const { queue } of stripes) this.#updateReady(queue);
  }

  /** Takes back a batch of which nothing was stored, and halves the size of later batches. */
  halve(batch: Batch<Item>): void {
    const bytesMax = Math.ceil(batch.records.reduce((sum, { bytes }) => sum + bytes.length, 0) / 2);
    this.#limits = { ...this.#limits, bytesMax: Math.min(bytesMax, this.#limits.bytesMax) };
    this.#inFlight.delete(batch);
    this.#rebuild([...batch.records, ...this.drain()]);
  }

  /** Sorts the waiting records by a new layout. */
  remap(map: KeyMap): void {
    this.#map = map;
    this.#rebuild(this.drain());
  }

  /** Removes and returns the waiting records. */
  drain(): Item[] {
    this.#ready.clear();
    return this.#queues.flatMap(({ stripes }) =>
      stripes.flatMap((stripe) => {
        stripe.bytes = 0;
        return stripe.records.splice(0);
      }),
    );
  }

  #rebuild(waiting: Item[]): void {
    const keyed = this.#map.owners.map(({ owner }) => createQueue<Item>(owner, 2 ** STRIPE_BITS, true));
    this.#queues = [...keyed, createQueue(undefined, 1, this.#isStream)];
    for (const batch of this.#inFlight.keys()) {
      const stripes = new Set(batch.records.map((record) => this.#stripeOf(record)));
      for (const stripe of stripes) stripe.batchCount += 1;
      this.#inFlight.set(batch, stripes);
    }
    for (const record of waiting.sort(byOrdinal)) this.add(record);
  }

  get #isStream(): boolean {
    return this.#map.version === null;
  }

  #stripeOf({ hash }: Item): Stripe<Item> {
    const stripe =
      hash === null || this.#isStream
        ? this.#queues[this.#queues.length - 1]?.stripes[0]
        : this.#queues[this.#map.indexOf(hash)]?.stripes[Math.imul(hash, STRIPE_MULTIPLIER) >>> (32 - STRIPE_BITS)];
    assert(stripe !== undefined, "every hash has a stripe");
    return stripe;
  }

  /** Moves records into the batch, from the unlocked stripe with the oldest record first. */
  #fill(cut: Cut<Item>, queue: SegmentQueue<Item>): void {
    const { bytesMax, recordsMax } = this.#limits;
    const stripes = queue.stripes.filter(isAvailable).sort((left, right) => firstOrdinal(left) - firstOrdinal(right));
    for (const stripe of stripes) {
      const bytesBefore = cut.bytes;
      let count = 0;
      for (const record of stripe.records) {
        cut.isFull = cut.records.length >= recordsMax || (cut.records.length > 0 && cut.bytes + record.bytes.length > bytesMax);
        if (cut.isFull) break;
        cut.records.push(record);
        cut.bytes += record.bytes.length;
        count += 1;
      }
      if (count > 0) {
        stripe.records.splice(0, count);
        stripe.bytes -= cut.bytes - bytesBefore;
        stripe.batchCount += 1;
        cut.stripes.add(stripe);
      }
      if (cut.isFull) break;
    }
    // A queue that is still ready goes to the back, so that a busy segment cannot starve the others.
    this.#ready.delete(queue);
    this.#updateReady(queue);
  }

  #updateReady(queue: SegmentQueue<Item>): void {
    const isIdle = queue.stripes.every(({ batchCount }) => batchCount === 0);
    if (isIdle ? queue.stripes.some(isAvailable) : this.#hasFullBatch(queue)) this.#ready.add(queue);
  }

  #hasFullBatch({ stripes }: SegmentQueue<Item>): boolean {
    let count = 0;
    let bytes = 0;
    for (const stripe of stripes) {
      if (!isAvailable(stripe)) continue;
      count += stripe.records.length;
      bytes += stripe.bytes;
    }
    return count >= this.#limits.recordsMax || bytes >= this.#limits.bytesMax;
  }
}

function createQueue<Item>(owner: number | null | undefined, stripeCount: number, isOrdered: boolean): SegmentQueue<Item> {
  const queue: SegmentQueue<Item> = { owner, stripes: [] };
  for (let index = 0; index < stripeCount; index++) queue.stripes.push({ queue, isOrdered, records: [], bytes: 0, batchCount: 0 });
  return queue;
}

function isAvailable({ records, isOrdered, batchCount }: Stripe<BacklogRecord>): boolean {
  return records.length > 0 && (batchCount === 0 || !isOrdered);
}

function firstOrdinal({ records }: Batch<BacklogRecord>): number {
  return records[0]?.ordinal ?? Number.POSITIVE_INFINITY;
}

function byOrdinal(left: BacklogRecord, right: BacklogRecord): number {
  return left.ordinal - right.ordinal;
}
