/** Reads an event time as people write it. The server, the client and the command line share these rules. */
import { parseTimestamp, TIMESTAMP_MS_MAX } from "./rfc3339.ts";

/** As seconds, these are the years from 1973 to 2286. As milliseconds, they would be the first months of 1970. */
export const SECONDS_MIN = 1e8;
const SECONDS_END = 1e10;
const NUMBER = /^-?\d+(?:\.\d+)?$/;
/** Databases print an offset without its minutes, and `strftime` without its colon. */
const SHORT_OFFSET = /(:\d{2}(?:\.\d+)?[+-]\d{2})(\d{2})?$/;
const FORMS = "milliseconds since 1970, or a time with its zone such as 2026-03-01T12:00:00Z";

/**
 * Returns Unix milliseconds, without any fraction. `invalid` makes the error from a problem that continues a sentence about the value.
 * With `isExact`, a number is known to be milliseconds, as in a record that was read.
 */
export function toEventTimeMs(value: unknown, invalid: (problem: string) => Error, isExact = false): number {
  if (typeof value === "string") return NUMBER.test(value) ? toEventTimeMs(Number(value), invalid) : fromText(value, invalid);
  if (typeof value !== "number" || Number.isNaN(value)) throw invalid(`is not a time; give ${FORMS}`);
  if (value < 0) throw invalid("is before 1970; put such a time in the body or a header");
  if (value > TIMESTAMP_MS_MAX) throw invalid(`is after the year 9999, so it may be microseconds or nanoseconds; give ${FORMS}`);
  if (isExact || !isTooSmallForMs(value)) return Math.floor(value);
  if (value < SECONDS_MIN) throw invalid("looks like a date or a year; write it with its time and zone, as in 2026-03-01T00:00:00Z");
  throw invalid("looks like seconds; multiply it by 1000, or write a time early in 1970 as in 1970-01-20T12:00:00Z");
}

/** Whether a number is more likely seconds, a year or a date such as 20240301 than milliseconds. */
export function isTooSmallForMs(value: number): boolean {
  return value > 0 && value < SECONDS_END;
}

function fromText(text: string, invalid: (problem: string) => Error): number {
  const spelled = text.toUpperCase().replace(" ", "T");
  const ms = parseTimestamp(spelled.replace(SHORT_OFFSET, (_, hours: string, minutes = "00") => `${hours}:${minutes}`));
  if (ms !== null) return ms;
  if (parseTimestamp(`${spelled}Z`) !== null) throw invalid("has no time zone; add Z for UTC, or an offset such as +02:00");
  throw invalid(`is not a time from 1970 to 9999; give ${FORMS}`);
}
