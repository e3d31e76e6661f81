/**
 * Sorts a list whose values are costly to read, and reads as few as possible. An item that has not been checked takes the best place that
 * it could have. So once the items up to the end of a page are all known, no other item belongs there. Pure.
 */

/** A number is never negative. Null means that the value could not be read, which comes last in both directions. */
export type SortValue = number | string | null;

/** What is known about a value without a check. */
export type Estimate = { readonly value: SortValue } | { readonly atMost: number };

interface Row<Item> {
  readonly item: Item;
  /** Items with equal values keep the order of the list. */
  readonly position: number;
  /** Null if nothing is known. */
  estimate: Estimate | null;
}

export class Ranking<Item> {
  readonly #rows: Row<Item>[];
  readonly #byItem: ReadonlyMap<Item, Row<Item>>;

  /** `estimates` is in the order of `items`, and may be empty. */
  constructor(
    items: readonly Item[],
    estimates: readonly Estimate[],
    private readonly isDescending: boolean,
  ) {
    this.#rows = items.map((item, position) => ({ item, position, estimate: estimates[position] ?? null }));
    this.#byItem = new Map(this.#rows.map((row) => [row.item, row]));
    this.#sort();
  }

  /** Returns the items that have to be checked, because they may belong among the first `count`. */
  findUnchecked(count: number): Item[] {
    return this.#rows.slice(0, count).flatMap((row) => (isKnown(row) ? [] : [row.item]));
  }

  setValues(values: Iterable<readonly [Item, SortValue]>): void {
    for (const [item, value] of values) {
      const row = this.#byItem.get(item);
      if (row !== undefined) row.estimate = { value };
    }
    this.#sort();
  }

  /** Returns a page of the known items, and how many of the others may belong on it or before it. */
  page(from: number, count: number): { readonly items: Item[]; readonly uncheckedCount: number } {
    const rows = this.#rows.filter(isKnown).slice(from, from + count);
    const last = rows[count - 1];
    const rivals = last === undefined ? this.#rows : this.#rows.slice(0, this.#rows.indexOf(last));
    return { items: rows.map(({ item }) => item), uncheckedCount: rivals.filter((row) => !isKnown(row)).length };
  }

  get failedCount(): number {
    return this.#rows.filter((row) => this.#bestValueOf(row) === null).length;
  }

  #sort(): void {
    this.#rows.sort((left, right) => this.#compare(this.#bestValueOf(left), this.#bestValueOf(right)) || left.position - right.position);
  }

  /** Undefined stands for a value that beats every other. */
  #bestValueOf({ estimate }: Row<Item>): SortValue | undefined {
    if (estimate === null) return undefined;
    if ("value" in estimate) return estimate.value;
    return this.isDescending ? estimate.atMost : 0;
  }

  #compare(left: SortValue | undefined, right: SortValue | undefined): number {
    if (left === right) return 0;
    if (left === undefined || right === null) return -1;
    if (right === undefined || left === null) return 1;
    const ascending = left < right ? -1 : 1;
    return this.isDescending ? -ascending : ascending;
  }
}

function isKnown({ estimate }: Row<unknown>): boolean {
  return estimate !== null && ("value" in estimate || estimate.atMost === 0);
}
