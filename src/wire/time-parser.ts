/**
 * The parser of every time that a user gives: an event time, the value of a column, a flag, a parameter or a search's condition.
 * It reads only what can mean one thing, so a text must start with its year. Each caller decides what to do with a time without a zone.
 */
import { digitsOf, scaleDigits } from "../lib/encoding/decimal-text.ts";

/** The groups of these three are a year, a month, a day, an hour, minutes, seconds, their fraction, and a zone. */
const WITH_SEPARATORS =
  /^([12]\d{3}|\d{4}(?=-\d\d-\d\d))[-/](\d\d?)[-/](\d\d?)(?:(?:T| +)(\d\d?)(?::(\d\d)(?::(\d\d)(?:[.,](\d+))?)?)? ?([a-z+-].{0,60})?)?$/i;
const WITHOUT_SEPARATORS = /^([12]\d{3})(\d\d)(\d\d)(?:T(\d\d)(?:(\d\d)(?:(\d\d)(?:[.,](\d+))?)?)?([a-z+-].{0,60})?)?$/i;
const YEAR_OR_MONTH = /^([12]\d{3})(?:[-/](\d\d))?$/;
/** The zone of RFC 3339, and what Java, Python, Go, Ruby and Postgres make of it. */
const ZONE = /^(?:Z|UTC|GMT|([+-])([01]\d|2[0-3])(?::?([0-5]\d))?(?: [A-Z]{3,5})?)(?:\[[\w/+:-]+\])?$/i;
/** Names such as CST, IST and BST are left out, because several zones have them. */
const ZONE_HOURS: ReadonlyMap<string, number> = new Map([
  ["PST", -8],
  ["PDT", -7],
  ["MST", -7],
  ["MDT", -6],
  ["EST", -5],
  ["EDT", -4],
  ["WET", 0],
  ["WEST", 1],
  ["CET", 1],
  ["CEST", 2],
  ["EET", 2],
  ["EEST", 3],
  ["JST", 9],
  ["KST", 9],
]);

/**
 * The numbers that are times since 1970, from 1980 to 2286, and the power of ten that turns them into microseconds. No number is in two
 * ranges. Nanoseconds start in 2001, because the ticks of .NET would pass for the years around 1990.
 */
export const EPOCH_UNITS = [
  { name: "s", min: 315_532_800, end: 1e10, power: 6 },
  { name: "ms", min: 315_532_800e3, end: 1e13, power: 3 },
  { name: "us", min: 315_532_800e6, end: 1e16, power: 0 },
  { name: "ns", min: 1e18, end: 1e19, power: -3 },
] as const;

export interface TimeText {
  /** Since 1970, with anything finer dropped. A time without a zone is taken as UTC, and what is left out is at its start. */
  readonly microseconds: bigint;
  readonly hasZone: boolean;
  /** The last part that the text has. An hour alone counts as its first minute. */
  readonly lastPart: "year" | "month" | "day" | "minute" | "second" | "fraction";
}

/** Returns microseconds since 1970, or null unless the text is a time with its zone, or a number that `parseEpoch` reads. */
export function parseInstant(text: string): bigint | null {
  const time = parseTimeText(text);
  return time?.hasZone ? time.microseconds : parseEpoch(text);
}

/** Returns microseconds, or null unless the text is a number of seconds or of a smaller unit since 1970. `unitName` allows only that unit. */
export function parseEpoch(text: string, unitName?: string): bigint | null {
  const value = Number(text);
  const unit = EPOCH_UNITS.find(({ name, min, end }) => value >= min && value < end && name === (unitName ?? name));
  if (unit === undefined) return null;
  const digits = digitsOf(text);
  return digits === null ? null : scaleDigits(digits, unit.power);
}

/** Reads RFC 3339, and also forms such as `2030/1/31 9:00 PST`, `2030-01-31T12`, `20300131T120000Z` and `2030-01`. Returns null for any other. */
export function parseTimeText(text: string): TimeText | null {
  const match = WITH_SEPARATORS.exec(text) ?? WITHOUT_SEPARATORS.exec(text) ?? YEAR_OR_MONTH.exec(text);
  if (match === null) return null;
  const [, year, month = "1", day = "1", hour = "0", minutes = "0", seconds = "0", fraction = "", zone] = match;
  const date = new Date(0);
  date.setUTCFullYear(Number(year), Number(month) - 1, Number(day));
  // An invalid day, such as February 30, rolls over into another month.
  if (date.getUTCMonth() !== Number(month) - 1 || Number(year) === 0) return null;
  const offsetMinutes = zone === undefined ? 0 : offsetMinutesOf(zone);
  if (offsetMinutes === null || Number(hour) > 23 || Number(minutes) > 59 || Number(seconds) > 59) return null;
  const unixSeconds = date.getTime() / 1000 + (Number(hour) * 60 + Number(minutes) - offsetMinutes) * 60 + Number(seconds);
  const microseconds = BigInt(unixSeconds) * 1_000_000n + BigInt(Number(fraction.slice(0, 6).padEnd(6, "0")));
  return { microseconds, hasZone: zone !== undefined, lastPart: lastPartOf(match) };
}

/** Whether the text has a time of day, and not only a date. */
export function hasTimeOfDay({ lastPart }: TimeText): boolean {
  return lastPart !== "year" && lastPart !== "month" && lastPart !== "day";
}

function offsetMinutesOf(zone: string): number | null {
  const match = ZONE.exec(zone);
  if (match === null) {
    const hours = ZONE_HOURS.get(zone.toUpperCase());
    return hours === undefined ? null : hours * 60;
  }
  const [, sign, hours = "0", minutes = "0"] = match;
  return (sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes));
}

function lastPartOf([, , month, day, hour, , seconds, fraction]: RegExpExecArray): TimeText["lastPart"] {
  if (fraction !== undefined) return "fraction";
  if (seconds !== undefined) return "second";
  if (hour !== undefined) return "minute";
  if (day !== undefined) return "day";
  return month === undefined ? "year" : "month";
}
