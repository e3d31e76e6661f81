/** Parses integers in requests. A value that is out of range is rejected, never rounded or wrapped. */
import { OFFSET_MAX } from "../domain/limits.ts";

export const U64_MAX = 2n ** 64n - 1n;
const I64_MAX = 2n ** 63n - 1n;

/** Digits without sign, space or leading zero. `parseStrictU64` checks the range. */
export const STRICT_U64_PATTERN = "^(0|[1-9][0-9]{0,19})$";

const STRICT_U64 = new RegExp(STRICT_U64_PATTERN);
const POSITION = /^[+-]?[0-9]+$/;
/** A longer position is rejected without being parsed. */
const POSITION_LENGTH_MAX = 1024;

/** Parses a u64 in plain digits. Returns null for anything else, including the empty string. */
export function parseStrictU64(text: string): bigint | null {
  if (!STRICT_U64.test(text)) return null;
  const value = BigInt(text);
  return value > U64_MAX ? null : value;
}

/** Like `parseStrictU64`, but much faster for the usual sizes. A value above 2^53 is rounded, so use it only to compare with a limit. */
export function parseStrictSize(text: string): number | null {
  const small = Number(text) | 0;
  if (small >= 0 && String(small) === text) return small;
  const value = parseStrictU64(text);
  return value === null ? null : Number(value);
}

/**
 * Parses a read position: a signed 64-bit decimal, which may have leading zeros and a plus sign. Returns 0 for a negative
 * value, `Infinity` for a value above `OFFSET_MAX`, and null for invalid text.
 */
export function parsePosition(text: string): number | null {
  if (text.length > POSITION_LENGTH_MAX || !POSITION.test(text)) return null;
  const sign = text.charCodeAt(0);
  const digits = sign === 0x2b || sign === 0x2d ? text.slice(1) : text;
  const value = BigInt(digits);
  if (sign === 0x2d) return value > I64_MAX + 1n ? null : 0;
  if (value > I64_MAX) return null;
  return value > BigInt(OFFSET_MAX) ? Number.POSITIVE_INFINITY : Number(value);
}

/** Converts a u64 to a count, capped at `OFFSET_MAX`, which no stream can exceed. */
export function toCount(value: bigint): number {
  return value > BigInt(OFFSET_MAX) ? OFFSET_MAX : Number(value);
}
