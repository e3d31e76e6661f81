/**
 * Snapshot rows as they cross between the worker and the main thread. A structured clone of each row's own array takes
 * several times as long as reading the row from the database.
 */
import { concatBytes } from "../../../lib/bytes.ts";
import type { SnapshotRow } from "../sql-store.ts";

export interface PackedRows {
  readonly keys: string;
  readonly values: Uint8Array;
  /** For each row, the length of its key and that of its value. */
  readonly lengths: Uint32Array;
}

export function packRows(rows: readonly SnapshotRow[]): PackedRows {
  const lengths = new Uint32Array(rows.length * 2);
  let at = 0;
  for (const { key, value } of rows) {
    lengths[at++] = key.length;
    lengths[at++] = value.length;
  }
  return { keys: rows.map(({ key }) => key).join(""), values: concatBytes(rows.map(({ value }) => value)), lengths };
}

/** The values of the rows share one buffer. */
export function unpackRows({ keys, values, lengths }: PackedRows): SnapshotRow[] {
  const rows: SnapshotRow[] = [];
  for (let at = 0, keyStart = 0, valueStart = 0; at < lengths.length; at += 2) {
    const keyEnd = keyStart + (lengths[at] ?? 0);
    const valueEnd = valueStart + (lengths[at + 1] ?? 0);
    rows.push({ key: keys.slice(keyStart, keyEnd), value: values.subarray(valueStart, valueEnd) });
    keyStart = keyEnd;
    valueStart = valueEnd;
  }
  return rows;
}
