/** Some rows of one file, by their positions in it. It takes one bit for each row, and is plain data, so that another thread can get it. */

export interface RowSet {
  readonly bits: Uint8Array;
  size: number;
}

export function newRowSet(rowCount: number): RowSet {
  return { bits: new Uint8Array(Math.ceil(rowCount / 8)), size: 0 };
}

/** The set must not have the row yet. */
export function addRow(rows: RowSet, position: number): void {
  rows.bits[position >>> 3] = (rows.bits[position >>> 3] ?? 0) | (1 << (position & 7));
  rows.size += 1;
}

export function hasAllRows(rows: RowSet, first: number, count: number): boolean {
  for (let position = first; position < first + count; position++) if (!hasRow(rows, position)) return false;
  return true;
}

export function hasRow({ bits }: RowSet, position: number): boolean {
  return ((bits[position >>> 3] ?? 0) & (1 << (position & 7))) !== 0;
}
