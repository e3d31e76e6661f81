/**
 * The offsets of one stream whose records an erasure removes, and that the queue's cursor has not passed. The queue needs them to count
 * what is left. One erasure can have millions, so each takes only a bit.
 */

/** A mask of this many bits is a small integer, which takes no memory of its own. */
const BLOCK_OFFSETS = 30;

export class ErasedOffsets {
  /** By the first offset of their block. None is 0. */
  readonly #masks = new Map<number, number>();

  get isEmpty(): boolean {
    return this.#masks.size === 0;
  }

  /** The offset after the last one, or 0 if there is none. */
  get end(): number {
    return this.#masks.entries().reduce((end, [base, mask]) => Math.max(end, base + 32 - Math.clz32(mask)), 0);
  }

  has(offset: number): boolean {
    return (this.maskAt(baseOf(offset)) & bitOf(offset)) !== 0;
  }

  /** Returns the base of the block that has changed. */
  add(offset: number): number {
    const base = baseOf(offset);
    this.setMask(base, this.maskAt(base) | bitOf(offset));
    return base;
  }

  /** Removes the offsets in `[from, to)`, and returns the bases of the blocks that have changed. */
  clear(from: number, to: number): number[] {
    const changed = this.#basesIn(from, to).filter((base) => (this.maskAt(base) & maskOfRange(base, from, to)) !== 0);
    for (const base of changed) this.setMask(base, this.maskAt(base) & ~maskOfRange(base, from, to));
    return changed;
  }

  countIn(from: number, to: number): number {
    let count = 0;
    for (const base of this.#basesIn(from, to)) {
      for (let mask = this.maskAt(base) & maskOfRange(base, from, to); mask !== 0; mask &= mask - 1) count += 1;
    }
    return count;
  }

  /** Returns the offsets in `[from, to)`, in no order. */
  offsetsIn(from: number, to: number): number[] {
    const offsetsOfBlock = (base: number): number[] => Array.from({ length: BLOCK_OFFSETS }, (_, at) => base + at);
    return this.#basesIn(from, to).flatMap((base) => offsetsOfBlock(base).filter((each) => each >= from && each < to && this.has(each)));
  }

  bases(): Iterable<number> {
    return this.#masks.keys();
  }

  maskAt(base: number): number {
    return this.#masks.get(base) ?? 0;
  }

  setMask(base: number, mask: number): void {
    if (mask === 0) this.#masks.delete(base);
    else this.#masks.set(base, mask);
  }

  /** Each move of a cursor calls this, so it searches the range if that is smaller than the table. */
  #basesIn(from: number, to: number): number[] {
    if (to <= from) return [];
    const first = baseOf(from);
    const blockCount = Math.ceil((to - first) / BLOCK_OFFSETS);
    if (blockCount > this.#masks.size) return [...this.#masks.keys()].filter((base) => base >= first && base < to);
    return Array.from({ length: blockCount }, (_, at) => first + at * BLOCK_OFFSETS).filter((base) => this.#masks.has(base));
  }
}

function baseOf(offset: number): number {
  return offset - (offset % BLOCK_OFFSETS);
}

function bitOf(offset: number): number {
  return 1 << (offset % BLOCK_OFFSETS);
}

/** Returns the bits of the block that lie in `[from, to)`. */
function maskOfRange(base: number, from: number, to: number): number {
  const bitsBelow = (offset: number): number => (1 << Math.min(BLOCK_OFFSETS, Math.max(0, offset - base))) - 1;
  return bitsBelow(to) & ~bitsBelow(from);
}
