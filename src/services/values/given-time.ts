/** Reads the time that a user gives to a flag or a parameter, such as `--since`. It has the same forms as a time in a search's condition. */
import { parsePicoTimestamp, TIMESTAMP_MS_MAX } from "../../wire/rfc3339.ts";
import { parseLooseTime } from "./loose-time.ts";

/** Splits a valid time that has a time of day. */
const TIME_OF_DAY = /^[\d/-]+(?:T| +)\d\d?(?::?\d\d(?<seconds>:?\d\d(?<fraction>[.,]\d+)?)?)?(?<zone>.*)$/;
const MONTH = /^\d{4}[-/]\d\d$/;
/** From a year to a second, in the years 2001 to 2099. Ten digits are left out, because they may be Unix seconds. */
const COMPACT_TIME = /^(?!2000)(20\d\d)(?:(\d\d)(?:(\d\d)(?:(\d\d)(\d\d)(\d\d)?)?)?)?$/;
const SECOND_MS = 1000;
const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;

/** The first and the last Unix millisecond of what the text names: a month, a day, a minute, a second or a single millisecond. */
export interface GivenTime {
  readonly firstMs: number;
  readonly lastMs: number;
}

/**
 * Digits alone are Unix milliseconds, and a date is a day in UTC. A time of day without a zone is not read, because its user may mean
 * UTC or the local time. A time before 1970 is `invalid`.
 */
export function parseGivenTime(given: string): GivenTime | "no_zone" | "invalid" {
  const text = given.trim().toUpperCase();
  if (/^\d+$/.test(text)) {
    const unixMs = parsePicoTimestamp(text);
    return unixMs === null ? "invalid" : { firstMs: unixMs, lastMs: unixMs };
  }
  const microseconds = parseLooseTime(text);
  if (microseconds === null || microseconds < 0n) return "invalid";
  const firstMs = Number(microseconds / 1000n);
  if (firstMs > TIMESTAMP_MS_MAX) return "invalid";

  const timeOfDay = TIME_OF_DAY.exec(text)?.groups;
  if (timeOfDay === undefined) return { firstMs, lastMs: (MONTH.test(text) ? nextMonthMs(firstMs) : firstMs + DAY_MS) - 1 };
  if (timeOfDay.zone === "") return "no_zone";
  if (timeOfDay.fraction !== undefined) return { firstMs, lastMs: firstMs };
  return { firstMs, lastMs: firstMs + (timeOfDay.seconds === undefined ? MINUTE_MS : SECOND_MS) - 1 };
}

/**
 * Returns the usual spelling of digits that look like a date, such as `20300131`, or null for any other text. As milliseconds they would be
 * before 1977 or after 2600, so callers refuse them. Other numbers stay milliseconds, such as `1` for the start of a stream.
 */
export function spellCompactTime(given: string): string | null {
  const [, year, month = "01", day = "01", hour, minute, second = "00"] = COMPACT_TIME.exec(given.trim()) ?? [];
  if (year === undefined) return null;
  const date = `${year}-${month}-${day}`;
  const spelling = hour === undefined ? date : `${date}T${hour}:${minute}:${second}Z`;
  return parseLooseTime(spelling) === null ? null : spelling;
}

function nextMonthMs(monthMs: number): number {
  const month = new Date(monthMs);
  return Date.UTC(month.getUTCFullYear(), month.getUTCMonth() + 1);
}
