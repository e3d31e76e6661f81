/** Orders a field against a condition's value, which stands in for the type of a column: a time, a number, a boolean, or text. */
import { unquote } from "../../lib/encoding/json-text.ts";
import { parseEpoch, parseTimeText } from "../../wire/time-parser.ts";
import { toBoolean } from "../values/column-values.ts";
import { commonTime } from "../values/common-values.ts";
import { compareDigits, compareNumbers, compareTexts, compareWithinMicrosecond, numberOf } from "../values/value-order.ts";
import type { Operand, Operator } from "./condition.ts";

/** A number as people type it, such as `.5` or `5.`, or paste it, with a typographic minus. */
const TYPED_NUMBER = /^([+\u2212\u2013-]?)(?=\.?\d)(\d*)(?:\.(\d*))?(e[+-]?\d+)?$/i;
/** A postal code or a telephone number. */
const CODE = /^(?:\+|0\d)/;
/** Such as `1.9.0` or `1.9-beta`, but not `1.250.000` or `31.01.2030`. */
const VERSION = /^(?!\d{1,3}(?:\.\d{3})+(?:,|$)|\d\d?\.\d\d?\.(?:19|20)\d\d\b)\d+\.\d+(?:\.\d|-[a-z])/i;
const YEAR = /^\d{4}$/;
const MONTH = /^\d{4}[-/]\d\d$/;
const STARTS_WITH_YEAR = /^([1-9]\d{3})(?:[-/._](\d\d)[-/._](\d\d)(?!\d)|[-/]\w|\d{4}T)/;
/** Such as `12,50`, `5 kg`, `$5`, `7 and paid`, or nothing at all. */
const ALMOST_NUMBER = /^(?:[$€£]\s?-?[\d.]|-?[\d.]+[,;%$€£\s]|$)/;
/** Such as `31/01/2030`, `Jan 31, 2030` or `2030-01-31 9:00 PM`. */
const ALMOST_TIME =
  /^(?:\d\d?[-/.]\d\d?[-/.](?:19|20)\d\d\b|\d\d?\/\d\d?\/\d\d\b|\d{4}[-/]\d\d?[-/]\d\d?[T ]\d|.{0,12}\b(?:jan|feb|mar|apr|may|jun|jul|aug|sep|oct|nov|dec)[a-z]*\b.{1,8}\b(?:19|20)\d\d\b)/i;
const HOUR_MICROSECONDS = 3_600_000_000n;
const DAY_MICROSECONDS = 24n * HOUR_MICROSECONDS;
const ZONE_OFFSET_MAX = 14n * HOUR_MICROSECONDS;

/** Why a field could not be compared: it is not the number or time that the value is, or it is one and the value is not. */
export type Misfit = "unreadable_field" | "unreadable_value";

/**
 * Takes the JSON of a string, number, boolean or null, and whether a schema gave it. Is negative if that is below the condition's value,
 * and NaN if they have no order.
 */
export type Order = (json: string, isDecoded?: boolean) => number;

/** A condition's operator, with one of its values. */
export interface SingleCondition extends Operand {
  readonly operator: Operator;
}

export interface Comparison {
  readonly order: Order;
  /** Returns why a field without an order might have matched, or null if it is plainly something else. It also takes an object. */
  readonly misfitOf: (json: string) => Misfit | null;
}

export function compileComparison(condition: SingleCondition): Comparison {
  return (
    numberComparison(condition) ??
    timeComparison(condition) ??
    almostTimeComparison(condition) ??
    almostNumberComparison(condition) ??
    textComparison(condition)
  );
}

/** Like the three functions below, returns null if the value is not of its kind. */
function numberComparison(condition: SingleCondition): Comparison | null {
  const { value, isQuoted } = condition;
  const [, sign, whole, fraction, exponent = ""] = TYPED_NUMBER.exec(value) ?? [];
  if (sign === undefined) return null;
  const text = `${sign === "" || sign === "+" ? "" : "-"}${whole || "0"}${fraction ? `.${fraction}` : ""}${exponent}`;
  const wanted = Number(text);
  const byText = textOrder(value);
  const isTextForStrings = isQuoted || (CODE.test(value) && isEquality(condition));
  const isYear = YEAR.test(value);
  const time = isYear ? null : (parseEpoch(text) ?? parseTime(text));
  const byTime = time === null ? null : instantOrder(time, value);
  const order: Order = (json, isDecoded) => {
    const isString = json[0] === '"';
    if (isTextForStrings && isString) return byText(json);
    const field = unquote(json);
    // A number of JSON needs no check of its form.
    const rounded = startsWithDigit(json) ? Number(json) : numberOf(field);
    if (rounded === wanted) return isString || isDecoded ? compareDigits(field, text) : compareNumbers(field, text);
    if (!Number.isNaN(rounded)) return rounded - wanted;
    const isText = field === value || VERSION.test(field) || (isYear && STARTS_WITH_YEAR.test(field));
    return isText ? compareTexts(field, value) : (byTime?.(json) ?? Number.NaN);
  };
  return { order, misfitOf: () => (isTextForStrings ? null : "unreadable_field") };
}

function timeComparison(condition: SingleCondition): Comparison | null {
  const { value } = condition;
  // A value such as 2030-01 may be the number of an invoice.
  const time = isEquality(condition) && MONTH.test(value) ? null : parseTime(value);
  return time === null ? null : { order: instantOrder(time, value), misfitOf: () => "unreadable_field" };
}

/** The order of such a text says nothing about a real time. Other strings may well be written as the value is. */
function almostTimeComparison({ value }: SingleCondition): Comparison | null {
  if (!ALMOST_TIME.test(value)) return null;
  const byText = textOrder(value);
  const isTime = (json: string): boolean => {
    const field = unquote(json);
    return (Number.isNaN(numberOf(field)) ? parseTime(field) : parseEpoch(field)) !== null;
  };
  return { order: (json) => (isTime(json) ? Number.NaN : byText(json)), misfitOf: (json) => (isTime(json) ? "unreadable_value" : null) };
}

/** The parser cannot reject such a value, because a string may have that very text. */
function almostNumberComparison(condition: SingleCondition): Comparison | null {
  const { value, isQuoted } = condition;
  if (isQuoted || !ALMOST_NUMBER.test(value)) return null;
  const byText = textOrder(value);
  const isNumber = (json: string): boolean => !Number.isNaN(numberOf(unquote(json)));
  const order: Order = isEquality(condition) ? (json) => (isNumber(json) ? Number.NaN : byText(json)) : byText;
  return { order, misfitOf: (json) => (isNumber(json) ? "unreadable_value" : null) };
}

function textComparison({ value, isQuoted }: SingleCondition): Comparison {
  const wanted = isQuoted ? null : toBoolean(value);
  return { order: wanted === null ? textOrder(value) : booleanOrder(wanted, value), misfitOf: () => null };
}

function startsWithDigit(json: string): boolean {
  const first = json.charAt(0);
  return first >= "0" && first <= "9";
}

function isEquality({ operator }: SingleCondition): boolean {
  return operator === "=" || operator === "!=";
}

function booleanOrder(wanted: boolean, value: string): Order {
  const byText = textOrder(value);
  return (json) => {
    const field = toBoolean(json);
    return field === null ? byText(json) : Number(field) - Number(wanted);
  };
}

function textOrder(value: string): Order {
  return (json) => (json[0] === '"' ? compareTexts(unquote(json), value) : json === value ? 0 : Number.NaN);
}

/** `value` is the text that gave the microseconds. */
function instantOrder(microseconds: bigint, value: string): Order {
  // Rounding changes only times that are centuries from those of `commonTime`.
  const rounded = Number(microseconds);
  return (json) => {
    let order = commonTime(json, 0, json.length) - rounded;
    if (Number.isNaN(order)) {
      const field = unquote(json);
      const time = (json[0] === '"' ? parseTime(field) : null) ?? parseEpoch(field);
      order = time === null ? compareByStart(field, microseconds) : Number(time - microseconds);
    }
    return order === 0 ? compareWithinMicrosecond(unquote(json), value) : order;
  };
}

/** Orders a text such as `2030-W05` or `2030-01-31 12:00 IST` by its year or date. Returns NaN if the rest of it could matter. */
function compareByStart(text: string, microseconds: bigint): number {
  const [, year, month, day] = STARTS_WITH_YEAR.exec(text) ?? [];
  if (year === undefined) return Number.NaN;
  const midnight = parseTime(`${year}-${month}-${day}`);
  if (midnight === null) return Number(year) - new Date(Number(microseconds / 1000n)).getUTCFullYear() || Number.NaN;
  const isDate = microseconds % DAY_MICROSECONDS === 0n;
  const isNear = microseconds >= midnight - ZONE_OFFSET_MAX && microseconds < midnight + DAY_MICROSECONDS + ZONE_OFFSET_MAX;
  if (isNear && !isDate) return Number.NaN;
  return midnight >= microseconds ? 1 : -1;
}

/** Like a query engine in UTC, a search takes a time without a zone for UTC, and a date for its midnight. */
function parseTime(text: string): bigint | null {
  return parseTimeText(text)?.microseconds ?? null;
}
