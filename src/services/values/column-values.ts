/**
 * Converts the JSON text of a field to the value of a typed column. It works on the text, because `JSON.parse` rounds large integers.
 * A text that could mean two things is not converted.
 */

import {
  type ColumnKind,
  type ColumnType,
  DECIMAL_PRECISION_MAX,
  DEFAULT_DECIMAL,
  DOUBLE_DIGITS,
  decimalDigitsOf,
  kindOf,
} from "../../domain/typed-column.ts";
import { DECIMAL, digitsOf, scaleDigits } from "../../lib/encoding/decimal-text.ts";
import { hasHalfSurrogate, unquote } from "../../lib/encoding/json-text.ts";
import { hasTimeOfDay, parseInstant, parseTimeText } from "../../wire/time-parser.ts";
import { quoteNotFinite } from "./json-body.ts";

/** A timestamp is a bigint of microseconds since 1970, a date a number of days, a decimal a bigint without its point, and JSON is text. */
export type ColumnValue = string | bigint | number | boolean;

const LONG_MAX = 2n ** 63n - 1n;
/** The most digits with which programs print a double. */
const PRINTED_DOUBLE_DIGITS = 17;
const DAY_MICROSECONDS = 86_400_000_000n;
const INTEGER = /^[+-]?\d{1,40}$/;
const FINER_THAN_MICROSECONDS = /[.,]\d{6}0*[1-9]/;

/** Returns null if the value does not fit. `json` is valid JSON other than `null`, except that it may have a bare `NaN`. */
export type Converter = (json: string) => ColumnValue | null;

const CONVERTERS: Readonly<Record<Exclude<ColumnKind, "decimal">, Converter>> = {
  string: (json) => (json[0] === "{" || json[0] === "[" || hasHalfSurrogate(json) ? null : unquote(json)),
  long: toLong,
  double: toDouble,
  boolean: toBoolean,
  timestamp: (json) => parseInstant(unquote(json)),
  json: (json) => (hasHalfSurrogate(json) ? null : quoteNotFinite(json)),
  date: (json) => parseDate(unquote(json)),
  timestamp_ntz: (json) => parseLocalDateTime(unquote(json)),
};

export function converterOf(type: ColumnType): Converter {
  const kind = kindOf(type);
  if (kind !== "decimal") return CONVERTERS[kind];
  const digits = decimalDigitsOf(type);
  const end = 10n ** BigInt(digits.precision);
  return (json) => {
    const value = scale(unquote(json), digits.scale, true);
    return value !== null && value < end && value > -end ? value : null;
  };
}

/** Whether a column would hold the value unchanged. Only `double` and `timestamp` take values that they have to round. */
export function holdsExactly(type: ColumnType, json: string): boolean {
  const value = converterOf(type)(json);
  if (value === null) return false;
  const text = unquote(json);
  if (type === "timestamp") return DECIMAL.test(text) ? hasSameDigits(text, String(value)) : !FINER_THAN_MICROSECONDS.test(text);
  // A large double prints with zeros in place of its last digits.
  return type !== "double" || hasSameDigits(text, String(INTEGER.test(text) ? BigInt(value) : value));
}

/** Like `holdsExactly`, but also accepts a number that was printed from a double, such as 19.989999999999998 for 19.99. */
export function isKeptAsDouble(json: string): boolean {
  if (json.length <= DOUBLE_DIGITS) return true;
  const number = digitsOf(unquote(json));
  if (number === null) return false;
  const { digits, point } = number;
  const looksFloating = /[eE]/.test(json) || (digits.length > point && point < DOUBLE_DIGITS);
  if (looksFloating && digits.length <= PRINTED_DOUBLE_DIGITS) return true;
  // JavaScript and Go print a double below 1e21 without an exponent, and with zeros in place of its last digits.
  return holdsExactly("double", json) || String(Number(json)) === json;
}

/** Whether `double` is the type for this value of a sample: it holds it exactly, or the value is a long fraction from floating point. */
export function suitsDouble(json: string): boolean {
  if (holdsExactly("double", json)) return true;
  return toDouble(json) !== null && /^-?\d+\.\d+/.test(json) && isKeptAsDouble(json) && !holdsExactly(DEFAULT_DECIMAL, json);
}

/** Whether the value is an empty cell, which stands for null unless a column holds text. */
export function isBlank(json: string): boolean {
  return /^" *"$/.test(json);
}

/** Whether the value is the number 0, also in a string. */
export function isZero(json: string): boolean {
  return toDouble(json) === 0;
}

function hasSameDigits(left: string, right: string): boolean {
  return digitsOf(left)?.digits === digitsOf(right)?.digits;
}

/** Whether the value is a reason to advise a wider type for a column. A string is not, because "1.000" may mean a thousand. */
export function isBareNumber(json: string): boolean {
  return DECIMAL.test(json);
}

function toLong(json: string): bigint | null {
  const text = unquote(json);
  // The number 1.000 is 1, but people write a thousand like that in a string.
  const value = INTEGER.test(text) ? BigInt(text) : json[0] === '"' ? null : scale(text, 0, true);
  return value !== null && value <= LONG_MAX && value >= -LONG_MAX - 1n ? value : null;
}

function toDouble(json: string): number | null {
  const text = unquote(json);
  const value = json[0] !== '"' || DECIMAL.test(text) ? Number(text) : Number.NaN;
  return Number.isFinite(value) ? value : null;
}

export function toBoolean(json: string): boolean | null {
  const text = unquote(json).toLowerCase();
  return text === "true" ? true : text === "false" ? false : null;
}

/** Returns a decimal number times 10^`power` without its fraction. Null if it is far too large, or has a fraction and must be exact. */
function scale(text: string, power: number, mustBeExact: boolean): bigint | null {
  const number = digitsOf(text);
  if (number === null) return null;
  const places = Math.max(0, number.point + power);
  if (places > DECIMAL_PRECISION_MAX || (mustBeExact && number.digits.length > places)) return null;
  return scaleDigits(number, power);
}

/** Digits alone, such as 20300131, may as well be an id. */
function parseDate(text: string): number | null {
  const time = parseTimeText(text);
  return time?.lastPart === "day" && !INTEGER.test(text) ? Number(time.microseconds / DAY_MICROSECONDS) : null;
}

function parseLocalDateTime(text: string): bigint | null {
  const time = parseTimeText(text);
  return time !== null && hasTimeOfDay(time) && !time.hasZone && !FINER_THAN_MICROSECONDS.test(text) ? time.microseconds : null;
}
