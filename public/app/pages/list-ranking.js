/**
 * Sorts a list of many pages whose rows each need a request, with as few requests as possible. A row that has not been described takes the
 * best place that it could have. So once the rows up to the end of a page are all described, no other row belongs there.
 *
 * A row is `{ item, stored }`, and gains a `summary` or a `problem`. A column's `atMost(row)` bounds its value without a request.
 */
import { parseOrder, sortItems } from "./list-sort.js";

const LAST_TEXT = "\uffff";

export class ListRanking {
  #columns;
  #order;
  #column;
  #isAscending;

  constructor(rows, columns, order) {
    const { column, sign } = parseOrder(columns, order);
    this.rows = rows;
    this.#columns = columns;
    this.#order = order;
    this.#column = column;
    this.#isAscending = sign === 1;
  }

  /** Has `describe(rows)` called for the rows that may belong among the first `count`, but for no more than `checksMax`. */
  async establish(count, checksMax, describe) {
    for (let checksLeft = checksMax; checksLeft > 0; ) {
      const leading = this.#sorted().slice(0, count);
      const open = leading.filter((row) => !this.#isKnown(row)).slice(0, checksLeft);
      if (open.length === 0) return;
      checksLeft -= open.length;
      await describe(open);
    }
  }

  /** Returns the rows of a page, and how many unchecked rows may belong on it or before it. */
  page(from, count) {
    const sorted = this.#sorted();
    const known = sorted.filter((row) => this.#isKnown(row));
    const rows = known.slice(from, from + count);
    const rivals = rows.length < count ? sorted : sorted.slice(0, sorted.indexOf(rows.at(-1)));
    return { rows, uncheckedCount: rivals.filter((row) => !this.#isKnown(row)).length };
  }

  /** How many rows have no value, because their requests have failed. They come last. */
  get failedCount() {
    return this.#isByName ? 0 : this.rows.filter(({ problem }) => problem !== undefined).length;
  }

  get #isByName() {
    return this.#column === this.#columns[0];
  }

  #isKnown(row) {
    return this.#isByName || row.summary !== undefined || row.problem !== undefined || this.#column.atMost?.(row) === 0;
  }

  #bestValueOf(row) {
    if (this.#isByName || row.summary !== undefined) return this.#column.value(row);
    if (row.problem !== undefined) return null;
    if (this.#column.isText) return this.#isAscending ? "" : LAST_TEXT;
    return this.#isAscending ? 0 : (this.#column.atMost?.(row) ?? Number.POSITIVE_INFINITY);
  }

  #sorted() {
    const columns = this.#columns.map((column) =>
      column === this.#column ? { ...column, value: (row) => this.#bestValueOf(row) } : column,
    );
    return sortItems(this.rows, columns, this.#order);
  }
}
