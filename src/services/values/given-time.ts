/** Reads the time that a user gives to a flag or a parameter, such as `--since`. */
import { TIMESTAMP_MS_MAX } from "../../wire/rfc3339.ts";
import { hasTimeOfDay, parseEpoch, parseTimeText, type TimeText } from "../../wire/time-parser.ts";

const DIGITS = /^\d+$/;
/** From a year to a second, in the years 2001 to 2099. */
const COMPACT_TIME = /^(?!2000)(20\d\d)(?:(\d\d)(?:(\d\d)(?:(\d\d)(?:(\d\d)(\d\d)?)?)?)?)?$/;
const TEN_DIGITS = /^[1-9]\d{9}$/;
const SECOND_MS = 1000;
const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;

/** The first and the last Unix millisecond of what the text names: a month, a day, a minute, a second or a single millisecond. */
export interface GivenTime {
  readonly firstMs: number;
  readonly lastMs: number;
}

/**
 * A number has the unit that its size tells, and is otherwise Unix milliseconds, such as `1` for the start of a stream. A date is a day in
 * UTC. A time of day without a zone is not read, because its user may mean UTC or the local time. A time before 1970 is `invalid`.
 */
export function parseGivenTime(given: string): GivenTime | "no_zone" | "invalid" {
  const text = given.trim();
  const number = parseEpoch(text) ?? (DIGITS.test(text) ? BigInt(text) * 1000n : null);
  const time: TimeText | null = number === null ? parseTimeText(text) : { microseconds: number, hasZone: true, lastPart: "fraction" };
  if (time === null || time.microseconds < 0n) return "invalid";
  const firstMs = Number(time.microseconds / 1000n);
  if (firstMs > TIMESTAMP_MS_MAX) return "invalid";
  if (hasTimeOfDay(time) && !time.hasZone) return "no_zone";
  return { firstMs, lastMs: endMs(firstMs, time.lastPart) - 1 };
}

/**
 * Returns the usual spelling of digits that look like a date, such as `20300131`, or null for any other text. As a number they would be
 * a very different time, so callers refuse them.
 */
export function spellCompactTime(given: string): string | null {
  const [, year, month = "01", day = "01", hour, minute = "00", second = "00"] = COMPACT_TIME.exec(given.trim()) ?? [];
  if (year === undefined) return null;
  const date = `${year}-${month}-${day}`;
  const spelling = hour === undefined ? date : `${date}T${hour}:${minute}:${second}Z`;
  return parseTimeText(spelling) === null ? null : spelling;
}

/** Returns the days of a number that would pass for Unix seconds, but is a whole number of days in milliseconds. Callers refuse it. */
export function daysInMilliseconds(given: string): number | null {
  const days = Number(given) / DAY_MS;
  return TEN_DIGITS.test(given.trim()) && Number.isInteger(days) ? days : null;
}

function endMs(firstMs: number, lastPart: TimeText["lastPart"]): number {
  const first = new Date(firstMs);
  switch (lastPart) {
    case "year":
      return Date.UTC(first.getUTCFullYear() + 1, 0);
    case "month":
      return Date.UTC(first.getUTCFullYear(), first.getUTCMonth() + 1);
    case "day":
      return firstMs + DAY_MS;
    case "minute":
      return firstMs + MINUTE_MS;
    case "second":
      return firstMs + SECOND_MS;
    case "fraction":
      return firstMs + 1;
  }
}
