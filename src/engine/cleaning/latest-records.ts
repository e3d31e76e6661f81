/** Finds out which of a stream's new records are the latest of their keys, and which keys they have. */
import { freeBuffer } from "../../lib/memory.ts";
import type { Random } from "../../lib/random.ts";
import type { RecordCursor } from "../records/record-batch-view.ts";
import { ABSENT, FULL, KeyMap } from "./key-map.ts";

/** One cleaning covers at most this many new offsets, which take one bit each. */
const NEW_OFFSETS_MAX = 2 ** 26;

export class LatestRecords {
  /** The new records are those from `from` to here. It is lowered if their keys do not fit. */
  end: number;
  /** The new records that a later one has superseded. */
  supersededCount = 0;
  readonly #keys: KeyMap;
  /** A bit for each new offset, which is set while its record is the latest. */
  readonly #bits: Uint8Array;

  constructor(
    readonly from: number,
    end: number,
    keysMax: number,
    random: Random,
  ) {
    const count = Math.min(end - from, NEW_OFFSETS_MAX);
    this.end = from + count;
    this.#keys = new KeyMap(Math.min(count, keysMax), random);
    this.#bits = new Uint8Array(Math.ceil(count / 8));
  }

  /** Takes the new records in order. A record without a key is from before compaction was turned on, and is always kept. */
  add({ batch, keyStart, keyLength, offset }: RecordCursor): void {
    if (offset >= this.end) return;
    const position = offset - this.from;
    const previous = keyLength < 0 ? ABSENT : this.#keys.put(batch.bytes, keyStart, keyLength, position);
    if (previous === FULL) {
      this.end = offset;
      return;
    }
    this.#flip(position);
    if (previous === ABSENT) return;
    this.#flip(previous);
    this.supersededCount += 1;
  }

  /** Whether none of the new records supersedes this one, which may be new or older. */
  isLatest({ batch, keyStart, keyLength, offset }: RecordCursor): boolean {
    return offset >= this.from ? this.#isSet(offset - this.from) : keyLength < 0 || !this.#keys.has(batch.bytes, keyStart, keyLength);
  }

  /** Returns the first offset from `offset` on whose record may be the latest, or `end`. */
  nextLatest(offset: number): number {
    if (offset < this.from) return offset;
    const count = this.end - this.from;
    let position = offset - this.from;
    while (position < count && !this.#isSet(position)) position = this.#bits[position >>> 3] === 0 ? (position | 7) + 1 : position + 1;
    return this.from + Math.min(position, count);
  }

  /** Returns the memory at once. */
  free(): void {
    this.#keys.free();
    freeBuffer(this.#bits);
  }

  #isSet(position: number): boolean {
    return ((this.#bits[position >>> 3] ?? 0) & (1 << (position & 7))) !== 0;
  }

  #flip(position: number): void {
    this.#bits[position >>> 3] = (this.#bits[position >>> 3] ?? 0) ^ (1 << (position & 7));
  }
}
