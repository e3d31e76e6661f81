/**
 * Converts the usual forms of values where they stand in a body, which is several times faster than `converterOf`. The results are the same.
 */
import type { ColumnType } from "../../lib/typed-column.ts";
import { type ColumnValue, EPOCH_UNITS } from "./column-values.ts";

const [QUOTE, MINUS, ZERO, UPPER_Z, LOWER_F, LOWER_T] = [0x22, 0x2d, 0x30, 0x5a, 0x66, 0x74];
/** A double holds every number of this many digits exactly. */
const EXACT_DIGITS = 15;
const RFC_3339 = /"20\d\d-(?:0[1-9]|1[0-2])-[0-3]\dT(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d+)?(?:Z|[+-](?:[01]\d|2[0-3]):[0-5]\d)"/y;
const FRACTION_AT = '"2000-01-01T00:00:00.'.length;
const MICROSECOND_DIGITS = 6;

/** The range holds valid JSON other than `null`, without escapes. Returns null for any form that is left to `converterOf`. */
export function commonValue(type: ColumnType, text: string, start: number, end: number): ColumnValue | null {
  const first = text.charCodeAt(start);
  switch (type) {
    case "string":
      return first === QUOTE ? text.slice(start + 1, end - 1) : null;
    case "json":
      return text.slice(start, end);
    case "boolean":
      return first === LOWER_T ? true : first === LOWER_F ? false : null;
    case "long":
      return toBigInt(first === MINUS ? -digitsOf(text, start + 1, end) : digitsOf(text, start, end));
    case "timestamp":
      return toBigInt(first === QUOTE ? dateTimeMicroseconds(text, start, end) : epochMicroseconds(digitsOf(text, start, end)));
    default:
      return null;
  }
}

function toBigInt(value: number): bigint | null {
  return Number.isSafeInteger(value) ? BigInt(value) : null;
}

/** Like the functions below, returns NaN if it does not apply. */
function digitsOf(text: string, start: number, end: number): number {
  if (end - start > EXACT_DIGITS) return Number.NaN;
  let value = 0;
  for (let at = start; at < end; at++) {
    const digit = text.charCodeAt(at) - ZERO;
    if (digit < 0 || digit > 9) return Number.NaN;
    value = value * 10 + digit;
  }
  return value;
}

function epochMicroseconds(value: number): number {
  for (const { min, end, power } of EPOCH_UNITS) if (value >= min && value < end) return value * 10 ** power;
  return Number.NaN;
}

function dateTimeMicroseconds(text: string, start: number, end: number): number {
  RFC_3339.lastIndex = start;
  if (!RFC_3339.test(text)) return Number.NaN;
  const pair = (at: number): number => digitsOf(text, at, at + 2);
  const year = 2000 + pair(start + 3);
  const month = pair(start + 6) - 1;
  const day = pair(start + 9);
  const dayMs = Date.UTC(year, month, day);
  if (day === 0 || (day > 28 && dayMs >= Date.UTC(year, month + 1))) return Number.NaN;
  const isUtc = text.charCodeAt(end - 2) === UPPER_Z;
  const zoneAt = end - (isUtc ? 'Z"' : '+00:00"').length;
  const offsetMinutes = isUtc ? 0 : (text.charCodeAt(zoneAt) === MINUS ? -1 : 1) * (pair(zoneAt + 1) * 60 + pair(zoneAt + 4));
  const seconds = dayMs / 1000 + (pair(start + 12) * 60 + pair(start + 15) - offsetMinutes) * 60 + pair(start + 18);
  let fraction = 0;
  for (let at = start + FRACTION_AT; at < start + FRACTION_AT + MICROSECOND_DIGITS; at++) {
    fraction = fraction * 10 + (at < zoneAt ? text.charCodeAt(at) - ZERO : 0);
  }
  return seconds * 1e6 + fraction;
}
