/** Sets of offsets, as sorted ranges. */

/** `[from, to, from, to, ...]`, strictly ascending. Each `to` is exclusive. */
export type OffsetRanges = readonly number[];

/** The index of the first range that ends above `offset`, or the array's length. */
export function firstRangeAbove(ranges: OffsetRanges, offset: number): number {
  let low = 0;
  let high = ranges.length / 2;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ranges[2 * middle + 1] ?? 0) <= offset) low = middle + 1;
    else high = middle;
  }
  return 2 * low;
}

/** Leaves out the offsets below `offset`. */
export function rangesFrom(ranges: OffsetRanges, offset: number): OffsetRanges {
  const rest = ranges.slice(firstRangeAbove(ranges, offset));
  if (rest[0] !== undefined) rest[0] = Math.max(rest[0], offset);
  return rest;
}

/** The union of two sets. */
export function mergeRanges(left: OffsetRanges, right: OffsetRanges): OffsetRanges {
  // An abort usually adds to the end of a long list.
  const merged = left.slice(0, firstRangeAbove(left, right[0] ?? 0));
  for (let leftAt = merged.length, rightAt = 0; leftAt < left.length || rightAt < right.length; ) {
    const isLeft = (left[leftAt] ?? Number.POSITIVE_INFINITY) < (right[rightAt] ?? Number.POSITIVE_INFINITY);
    const from = (isLeft ? left[leftAt++] : right[rightAt++]) ?? 0;
    const to = (isLeft ? left[leftAt++] : right[rightAt++]) ?? 0;
    const end = merged.at(-1);
    if (end !== undefined && end >= from) merged[merged.length - 1] = Math.max(end, to);
    else merged.push(from, to);
  }
  return merged;
}

/** At least one range. A list never changes, but shares its array with the lists made from it, so adding takes constant time. */
export class RangeList {
  readonly #earlier: number[];

  private constructor(
    earlier: number[],
    /** Includes the last range, which is not in the array, because it may grow. */
    readonly count: number,
    private readonly lastFrom: number,
    private readonly lastTo: number,
  ) {
    this.#earlier = earlier;
  }

  static of(ranges: OffsetRanges): RangeList {
    return new RangeList(ranges.slice(0, -2), ranges.length / 2, ranges.at(-2) ?? 0, ranges.at(-1) ?? 0);
  }

  get first(): number {
    return this.count === 1 ? this.lastFrom : (this.#earlier[0] ?? 0);
  }

  /** The range must lie above all others. */
  plus(from: number, to: number): RangeList {
    if (from === this.lastTo) return new RangeList(this.#earlier, this.count, this.lastFrom, to);
    const length = 2 * (this.count - 1);
    const earlier = this.#earlier.length === length ? this.#earlier : this.#earlier.slice(0, length);
    earlier.push(this.lastFrom, this.lastTo);
    return new RangeList(earlier, this.count + 1, from, to);
  }

  toArray(): OffsetRanges {
    return this.#earlier.slice(0, 2 * (this.count - 1)).concat(this.lastFrom, this.lastTo);
  }
}
