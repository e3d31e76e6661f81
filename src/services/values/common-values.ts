/**
 * Converts the usual forms of values where they stand in a body, which is several times faster than `converterOf`. The results are the same.
 */
import type { ColumnType } from "../../domain/typed-column.ts";
import { EPOCH_UNITS } from "../../wire/time-parser.ts";
import type { ColumnValue } from "./column-values.ts";

const QUOTE = 0x22;
const PLUS = 0x2b;
const MINUS = 0x2d;
const DOT = 0x2e;
const ZERO = 0x30;
const NINE = 0x39;
const LOWER_F = 0x66;
const LOWER_T = 0x74;
/** A double holds every number of this many digits exactly. */
const EXACT_DIGITS = 15;
const DATE = /(?:19|20)\d\d-(?:0[1-9]|1[0-2])-[0-3]\d/.source;
const CLOCK = /[T ](?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d+)?/.source;
const ZONE = /(?:Z|[+-](?:[01]\d|2[0-3])(?::?[0-5]\d)?)/.source;
const TIME_WITH_ZONE = new RegExp(`"${DATE}${CLOCK}${ZONE}"`, "y");
const ANY_TIME = new RegExp(`"${DATE}(?:${CLOCK}${ZONE}?)?"`, "y");
const DATE_LENGTH = '"2000-01-01"'.length;
const CLOCK_END = '"2000-01-01T00:00:00'.length;
const MICROSECOND_DIGITS = 6;

/** The range holds valid JSON other than `null`, without escapes or a bare `NaN`. Returns null for any form that is left to `converterOf`. */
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
      return toBigInt(microsecondsOf(TIME_WITH_ZONE, text, start, end));
    default:
      return null;
  }
}

/** Returns the microseconds that `parseTime` or `parseEpoch` would, or NaN for any form that is left to them. */
export function commonTime(text: string, start: number, end: number): number {
  const microseconds = microsecondsOf(ANY_TIME, text, start, end);
  return Number.isSafeInteger(microseconds) ? microseconds : Number.NaN;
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

function microsecondsOf(form: RegExp, text: string, start: number, end: number): number {
  if (text.charCodeAt(start) !== QUOTE) return epochMicroseconds(digitsOf(text, start, end));
  form.lastIndex = start;
  if (!form.test(text)) return Number.NaN;
  const year = pairAt(text, start + 1) * 100 + pairAt(text, start + 3);
  const month = pairAt(text, start + 6) - 1;
  const day = pairAt(text, start + 9);
  const dayMs = Date.UTC(year, month, day);
  if (day === 0 || (day > 28 && dayMs >= Date.UTC(year, month + 1))) return Number.NaN;
  if (end - start === DATE_LENGTH) return dayMs * 1000;
  const fractionAt = start + CLOCK_END + 1;
  let zoneAt = text.charCodeAt(fractionAt - 1) === DOT ? fractionAt : fractionAt - 1;
  while (text.charCodeAt(zoneAt) >= ZERO && text.charCodeAt(zoneAt) <= NINE) zoneAt++;
  const minutes = pairAt(text, start + 12) * 60 + pairAt(text, start + 15) - offsetMinutesOf(text, zoneAt, end - 1);
  const seconds = dayMs / 1000 + minutes * 60 + pairAt(text, start + 18);
  let fraction = 0;
  for (let at = fractionAt; at < fractionAt + MICROSECOND_DIGITS; at++) {
    fraction = fraction * 10 + (at < zoneAt ? text.charCodeAt(at) - ZERO : 0);
  }
  return seconds * 1e6 + fraction;
}

/** The range has a `ZONE`, or is empty. */
function offsetMinutesOf(text: string, start: number, end: number): number {
  const sign = text.charCodeAt(start);
  if (sign !== PLUS && sign !== MINUS) return 0;
  const minutes = pairAt(text, start + 1) * 60 + (end - start > "+00".length ? pairAt(text, end - 2) : 0);
  return sign === MINUS ? -minutes : minutes;
}

function pairAt(text: string, at: number): number {
  return (text.charCodeAt(at) - ZERO) * 10 + text.charCodeAt(at + 1) - ZERO;
}
