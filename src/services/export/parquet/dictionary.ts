/** Replaces the byte arrays of a column with indexes into a list of the distinct ones. */
import { ByteWriter } from "../../../lib/bytes.ts";
import { LENGTH_BYTES } from "./column-buffer.ts";
import { bitWidthOf } from "./runs.ts";

/** Values that were chosen to collide would otherwise take quadratic time. */
const PROBES_MAX = 64;
const HASH_FACTOR = 0x9e3779b1;

export interface Dictionary {
  /** The distinct values, in the plain encoding. */
  readonly values: Uint8Array;
  readonly valueCount: number;
  readonly indexes: Int32Array;
  /** Of an index. */
  readonly bitWidth: number;
}

/** `values` has `count` byte arrays in the plain encoding. Returns null unless the dictionary and its indexes take at most half of that. */
export function buildDictionary(values: Uint8Array, count: number): Dictionary | null {
  if (count === 0) return null;
  const view = new DataView(values.buffer, values.byteOffset, values.length);
  const slotBits = bitWidthOf(count) + 1;
  /** A hash table with linear probing. A slot has an index plus 1, or 0 if it is free. */
  const slots = new Int32Array(1 << slotBits);
  /** By index: where the value first occurs. */
  const starts: number[] = [];
  const indexes = new Int32Array(count);
  let distinctBytes = 0;
  for (let entry = 0, start = 0; entry < count; entry++) {
    const end = start + LENGTH_BYTES + view.getInt32(start, true);
    let slot = hashOf(view, start, end) >>> (32 - slotBits);
    let index = (slots[slot] ?? 0) - 1;
    for (let probes = 0; index >= 0 && !isRepeated(values, starts[index] ?? 0, start, end); probes++) {
      if (probes === PROBES_MAX) return null;
      slot = (slot + 1) & (slots.length - 1);
      index = (slots[slot] ?? 0) - 1;
    }
    if (index < 0) {
      distinctBytes += end - start;
      if (2 * distinctBytes > values.length) return null;
      index = starts.length;
      starts.push(start);
      slots[slot] = index + 1;
    }
    indexes[entry] = index;
    start = end;
  }
  const bitWidth = Math.max(1, bitWidthOf(starts.length - 1));
  if (2 * (distinctBytes + (count * bitWidth) / 8) > values.length) return null;
  const distinct = new ByteWriter(distinctBytes);
  for (const start of starts) distinct.bytesOf(values, start, start + LENGTH_BYTES + view.getInt32(start, true));
  return { values: distinct.written(), valueCount: starts.length, indexes, bitWidth };
}

/** The range has at least four bytes. Its last word may overlap the one before. Use the high bits of the result. */
function hashOf(view: DataView, start: number, end: number): number {
  let hash = 0;
  for (let at = start; at < end; at += 4) {
    hash = Math.imul(hash ^ view.getInt32(Math.min(at, end - 4), true), HASH_FACTOR);
    hash ^= hash >>> 15;
  }
  return Math.imul(hash, HASH_FACTOR);
}

/** Whether the value in the range also starts at `earlier`. Both begin with their lengths. */
function isRepeated(values: Uint8Array, earlier: number, start: number, end: number): boolean {
  for (let at = 0; at < end - start; at++) if (values[earlier + at] !== values[start + at]) return false;
  return true;
}
