/**
 * Snapshot rows as they cross between the worker and the main thread. A structured clone of each row's own array takes
 * several times as long as reading the row from the database.
 */
import type { SnapshotRow, SnapshotRows } from "../sql-store.ts";

export interface PackedRows {
  readonly keys: string;
  readonly values: Uint8Array;
  /** For each row, the length of its key and that of its value. */
  readonly lengths: Uint32Array;
}

export function packRows(rows: SnapshotRows): PackedRows {
  const lengths = new Uint32Array(rows.length * 2);
  const keys: string[] = [];
  let valueBytes = 0;
  let at = 0;
  for (const { key, value } of rows) {
    lengths[at++] = key.length;
    lengths[at++] = value.length;
    keys.push(key);
    valueBytes += value.length;
  }
  const values = new Uint8Array(valueBytes);
  let valueStart = 0;
  for (const { value } of rows) {
    values.set(value, valueStart);
    valueStart += value.length;
  }
  return { keys: keys.join(""), values, lengths };
}

/** Each row is built only when an iteration reaches it. The values share one buffer. */
export function unpackRows({ keys, values, lengths }: PackedRows): SnapshotRows {
  return {
    length: lengths.length / 2,
    *[Symbol.iterator](): Generator<SnapshotRow> {
      for (let at = 0, keyStart = 0, valueStart = 0; at < lengths.length; at += 2) {
        const keyEnd = keyStart + (lengths[at] ?? 0);
        const valueEnd = valueStart + (lengths[at + 1] ?? 0);
        yield { key: keys.slice(keyStart, keyEnd), value: values.subarray(valueStart, valueEnd) };
        keyStart = keyEnd;
        valueStart = valueEnd;
      }
    },
  };
}
