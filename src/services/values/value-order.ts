/** Orders numbers, times and strings that are given as text. A comparison is negative if its first argument is the lower one. */
import { DECIMAL, type Digits, digitsOf } from "../../lib/encoding/decimal-text.ts";

/** Every number of this many digits has a double of its own. */
const DOUBLE_DIGITS = 15;
/** Programs that print this many digits of a double, or more, write 19.99 as 19.989999999999998. */
const LONG_PRINT_DIGITS = 17;
/** The limit of `toPrecision`. */
const PRINT_DIGITS_MAX = 100;
const BELOW_MICROSECOND = /[.,]\d{6}(\d+)|^\d{16}(\d{3})$/;

/** Returns the nearest double, or NaN unless a column would take the text for a number. */
export function numberOf(text: string): number {
  return DECIMAL.test(text) ? Number(text) : Number.NaN;
}

/** Like `compareDigits`, except that the long print of a double equals the short one. */
export function compareNumbers(leftText: string, rightText: string): number {
  const order = compareDigits(leftText, rightText);
  return order !== 0 && (isLongPrintOf(leftText, rightText) || isLongPrintOf(rightText, leftText)) ? 0 : order;
}

/** Compares every digit. Returns NaN unless both texts are numbers. */
export function compareDigits(leftText: string, rightText: string): number {
  if (leftText === rightText) return 0;
  const left = digitsOf(leftText);
  const right = digitsOf(rightText);
  if (left === null || right === null) return Number.NaN;
  const sign = signOf(left);
  if (sign !== signOf(right)) return sign - signOf(right);
  return sign * (left.point - right.point || compareTexts(left.digits, right.digits));
}

function signOf({ sign, digits }: Digits): number {
  return digits === "" ? 0 : sign === "-" ? -1 : 1;
}

/** A whole number never is, because it may be an id. */
function isLongPrintOf(longText: string, shortText: string): boolean {
  const long = digitsOf(longText);
  const short = digitsOf(shortText);
  if (long === null || short === null || signOf(long) !== signOf(short)) return false;
  // Zeros at the end were printed too, and a double would have other digits in their place.
  const { length } = longText.replace(/e.*|\D/gi, "").replace(/^0+/, "");
  if (length < LONG_PRINT_DIGITS || length > PRINT_DIGITS_MAX || long.digits.length <= long.point || short.digits.length > DOUBLE_DIGITS)
    return false;
  const printed = digitsOf(Number(shortText).toPrecision(length));
  return printed?.digits === long.digits && printed.point === long.point;
}

/** Compares two times of the same microsecond. They are equal unless `wanted` has finer digits, because a column drops those. */
export function compareWithinMicrosecond(time: string, wanted: string): number {
  const wantedPart = partOfMicrosecond(wanted);
  return wantedPart === null ? 0 : (partOfMicrosecond(time) ?? 0) - wantedPart;
}

function partOfMicrosecond(time: string): number | null {
  // The digits of a number with an exponent are not in their places.
  const match = /e[+-]?\d+$/i.test(time) ? null : BELOW_MICROSECOND.exec(time);
  return match === null ? null : Number(`0.${match[1] ?? match[2]}`);
}

/** Compares code points, as query engines do. JavaScript's own order puts an emoji before a full-width letter. */
export function compareTexts(left: string, right: string): number {
  const length = Math.min(left.length, right.length);
  for (let at = 0; at < length; at++) {
    if (left.charCodeAt(at) !== right.charCodeAt(at)) return (left.codePointAt(at) ?? 0) - (right.codePointAt(at) ?? 0);
  }
  return left.length - right.length;
}
