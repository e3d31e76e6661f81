/** Finds the least and the greatest value of a column, by which a reader skips row groups. */
import type { SchemaElement } from "hyparquet";
import { utf8Decoder, utf8Encoder } from "../../../lib/bytes.ts";
import { LENGTH_BYTES } from "./column-buffer.ts";

/** A longer string is truncated, so that the footer and a table's manifests stay small. */
const TEXT_BYTES_MAX = 16;
const CODE_POINT_MAX = 0x10ffff;
const FIRST_SURROGATE = 0xd800;
const AFTER_SURROGATES = 0xe000;

export interface Bound {
  /** In the plain encoding, but a string has no length. */
  readonly bytes: Uint8Array;
  /** False if it is truncated. */
  readonly isExact: boolean;
}

export interface Bounds {
  readonly lower: Bound;
  readonly upper: Bound;
}

/** `values` are as in a `ColumnBuffer`, and the result does not share their memory. Byte arrays must be UTF-8, and no double may be NaN. */
export function boundsOf(values: Uint8Array, { type, type_length: length = 0 }: SchemaElement): Bounds | null {
  if (values.length === 0) return null;
  const view = new DataView(values.buffer, values.byteOffset, values.length);
  switch (type) {
    case "BYTE_ARRAY":
      return textBounds(values, view);
    case "DOUBLE":
      return doubleBounds(view);
    case "BOOLEAN":
      return fixedBounds(values, view, 1, compareDecimals);
    case "INT32":
      return fixedBounds(values, view, 4, compareInt32);
    case "INT64":
      return fixedBounds(values, view, 8, compareInt64);
    default:
      return fixedBounds(values, view, length, compareDecimals);
  }
}

/** Compares the values at two positions. */
type Compare = (view: DataView, left: number, right: number, width: number) => number;

function fixedBounds(values: Uint8Array, view: DataView, width: number, compare: Compare): Bounds {
  let least = 0;
  let greatest = 0;
  for (let at = width; at < values.length; at += width) {
    if (compare(view, at, greatest, width) > 0) greatest = at;
    else if (compare(view, at, least, width) < 0) least = at;
  }
  return { lower: exact(values.subarray(least, least + width)), upper: exact(values.subarray(greatest, greatest + width)) };
}

function compareInt32(view: DataView, left: number, right: number): number {
  return view.getInt32(left, true) - view.getInt32(right, true);
}

function compareInt64(view: DataView, left: number, right: number): number {
  return compareInt32(view, left + 4, right + 4) || view.getUint32(left, true) - view.getUint32(right, true);
}

/** They are big-endian, so only the first byte has a sign. */
function compareDecimals(view: DataView, left: number, right: number, width: number): number {
  return view.getInt8(left) - view.getInt8(right) || compareBytes(view, left, right, width);
}

function compareBytes(view: DataView, left: number, right: number, length: number): number {
  for (let at = 0; at < length; at++) {
    const difference = view.getUint8(left + at) - view.getUint8(right + at);
    if (difference !== 0) return difference;
  }
  return 0;
}

function doubleBounds(view: DataView): Bounds {
  let least = Number.POSITIVE_INFINITY;
  let greatest = Number.NEGATIVE_INFINITY;
  for (let at = 0; at < view.byteLength; at += 8) {
    const value = view.getFloat64(at, true);
    if (value < least) least = value;
    if (value > greatest) greatest = value;
  }
  // Parquet prescribes these signs, so that a bound of zero covers both zeros.
  return { lower: doubleBound(least === 0 ? -0 : least), upper: doubleBound(greatest === 0 ? 0 : greatest) };
}

function doubleBound(value: number): Bound {
  const bytes = new Uint8Array(8);
  new DataView(bytes.buffer).setFloat64(0, value, true);
  return exact(bytes);
}

function textBounds(values: Uint8Array, view: DataView): Bounds {
  let least = 0;
  let greatest = 0;
  for (let at = 0; at < values.length; at += LENGTH_BYTES + view.getInt32(at, true)) {
    if (compareTexts(view, at, greatest) > 0) greatest = at;
    else if (compareTexts(view, at, least) < 0) least = at;
  }
  const textAt = (at: number): Uint8Array => values.subarray(at + LENGTH_BYTES, at + LENGTH_BYTES + view.getInt32(at, true));
  return { lower: lowerTextBound(textAt(least)), upper: upperTextBound(textAt(greatest)) };
}

function compareTexts(view: DataView, left: number, right: number): number {
  const leftLength = view.getInt32(left, true);
  const rightLength = view.getInt32(right, true);
  return compareBytes(view, left + LENGTH_BYTES, right + LENGTH_BYTES, Math.min(leftLength, rightLength)) || leftLength - rightLength;
}

function lowerTextBound(text: Uint8Array): Bound {
  return text.length <= TEXT_BYTES_MAX ? exact(text) : { bytes: prefixOf(text), isExact: false };
}

/** Ends the prefix with the successor of its last character that has one. If none has, the whole text is the bound. */
function upperTextBound(text: Uint8Array): Bound {
  if (text.length <= TEXT_BYTES_MAX) return exact(text);
  const codePoints = Array.from(utf8Decoder.decode(prefixOf(text)), (character) => character.codePointAt(0) ?? 0);
  for (let last = codePoints.pop(); last !== undefined; last = codePoints.pop()) {
    if (last === CODE_POINT_MAX) continue;
    const successor = last + 1 === FIRST_SURROGATE ? AFTER_SURROGATES : last + 1;
    return { bytes: utf8Encoder.encode(String.fromCodePoint(...codePoints, successor)), isExact: false };
  }
  return exact(text);
}

/** Cuts a long text between two characters. */
function prefixOf(text: Uint8Array): Uint8Array {
  let end = TEXT_BYTES_MAX;
  while (isContinuationByte(text[end] ?? 0)) end--;
  return text.slice(0, end);
}

function isContinuationByte(byte: number): boolean {
  return (byte & 0xc0) === 0x80;
}

function exact(bytes: Uint8Array): Bound {
  return { bytes: bytes.slice(), isExact: true };
}
