/**
 * Keeps each key in order when the partitions of a topic are appended somewhere else. One partition after another is not enough, because a
 * key can move to a lower one when the topic grows. A merge by time would make every request tiny. So the records are cut, by time, into a
 * few *rounds* in which no key moves to a lower partition. Each round is appended partition by partition.
 */
import { type HeapItem, IndexedHeap } from "../../lib/collections/indexed-heap.ts";

/** Keys that move more often than this do not choose the partition. */
const MOVES_MAX = 100;
/** A round also ends at this many keys, which bounds the memory. */
export const KEYS_MAX = 500_000;
/** One in this many keys is followed across rounds. If none moves, the cuts that only bounded the memory are needless. */
const SAMPLE_INTERVAL = 256;

export const UNORDERED_KEYS_NOTE = "a key's records stay in order only within each partition of the original";

/** For each partition, the position before which a round ends. The last round has no cut. */
export type Cut = readonly number[];

/** A hash that is long enough to stand for the key. */
export function fingerprintOf(key: Uint8Array): number {
  return Number(BigInt.asUintN(53, Bun.hash.wyhash(key)));
}

/** Keyed records of one partition, in order. It has an array for each field, because a page of every partition is in memory at once. */
export class KeyPage {
  readonly positions: number[] = [];
  readonly timestampsMs: number[] = [];
  readonly hashes: number[] = [];

  add(position: number, timestampMs: number, key: Uint8Array | null): void {
    if (key === null) return;
    this.positions.push(position);
    this.timestampsMs.push(timestampMs);
    this.hashes.push(fingerprintOf(key));
  }
}

/** Returns null if the keys move too often. Of two records with the same time, that of the lower partition counts as the older. */
export async function findCuts(partitions: readonly AsyncIterator<KeyPage>[]): Promise<Cut[] | null> {
  const cursors = partitions.map((pages, partition) => new Cursor(pages, partition));
  const heap = new IndexedHeap<Cursor>(({ timestampMs }) => timestampMs);
  for (const cursor of cursors) if (await cursor.loadPage()) heap.push(cursor);
  const cuts: Cut[] = [];
  const round = new Map<number, number>();
  const sample = new Map<number, number>();
  let moveCount = 0;
  let hasSampleMoved = false;
  const visit = ({ hash, partition }: Cursor): void => {
    const hasMoved = partition < (round.get(hash) ?? 0);
    if (hasMoved) moveCount += 1;
    if (hasMoved || round.size === KEYS_MAX) {
      cuts.push(cursors.map(({ end }) => end));
      round.clear();
    }
    round.set(hash, partition);
    if (hash % SAMPLE_INTERVAL !== 0) return;
    hasSampleMoved ||= partition < (sample.get(hash) ?? 0);
    if (sample.size < KEYS_MAX) sample.set(hash, partition);
  };
  while (heap.size > 0) {
    for (const cursor of takeOldest(heap)) {
      const { timestampMs } = cursor;
      let hasRecord = true;
      while (hasRecord && cursor.timestampMs === timestampMs) {
        visit(cursor);
        hasRecord = cursor.advance() || (await cursor.loadPage());
      }
      if (hasRecord) heap.push(cursor);
    }
    if (moveCount > MOVES_MAX) return null;
  }
  return moveCount > 0 || hasSampleMoved ? cuts : [];
}

/** Removes the cursors with the lowest time, and returns them by partition. */
function takeOldest(heap: IndexedHeap<Cursor>): Cursor[] {
  const oldest: Cursor[] = [];
  const timestampMs = heap.peek()?.timestampMs;
  for (let cursor = heap.peek(); cursor !== undefined && cursor.timestampMs === timestampMs; cursor = heap.peek()) {
    heap.remove(cursor);
    oldest.push(cursor);
  }
  return oldest.sort((left, right) => left.partition - right.partition);
}

class Cursor implements HeapItem {
  heapIndex = -1;
  /** The position after the last record that it has passed. */
  end = 0;
  #page = new KeyPage();
  #index = 0;

  constructor(
    private readonly pages: AsyncIterator<KeyPage>,
    readonly partition: number,
  ) {}

  get timestampMs(): number {
    return this.#page.timestampsMs[this.#index] ?? 0;
  }

  get hash(): number {
    return this.#page.hashes[this.#index] ?? 0;
  }

  /** Returns false at the end of the page. */
  advance(): boolean {
    this.end = (this.#page.positions[this.#index] ?? 0) + 1;
    this.#index += 1;
    return this.#index < this.#page.positions.length;
  }

  /** Returns false at the end of the partition. */
  async loadPage(): Promise<boolean> {
    for (let next = await this.pages.next(); next.done !== true; next = await this.pages.next()) {
      this.#page = next.value;
      this.#index = 0;
      if (this.#page.positions.length > 0) return true;
    }
    return false;
  }
}
