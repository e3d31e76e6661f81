/** Reads an event time as people write it. The server, the client and the command line share these rules. */
import { DECIMAL } from "../lib/encoding/decimal-text.ts";
import { TIMESTAMP_MS_MAX } from "./rfc3339.ts";
import { hasTimeOfDay, parseEpoch, parseTimeText } from "./time-parser.ts";

/** A smaller number is more likely a year, or a date such as 20240301, than seconds. */
export const SECONDS_MIN = 1e8;
const SECONDS_END = 1e10;
const FORMS = "seconds or milliseconds since 1970, or a time with its zone such as 2026-03-01T12:00:00Z";
const BEFORE_1970 = "is before 1970; put such a time in the body or a header";

/**
 * Returns Unix milliseconds, without any fraction. `invalid` makes the error from a problem that continues a sentence about the value.
 * With `isExact`, a number is known to be milliseconds, as in a record that was read.
 */
export function toEventTimeMs(value: unknown, invalid: (problem: string) => Error, isExact = false): number {
  if (typeof value === "string" && !DECIMAL.test(value)) return fromText(value, invalid);
  const number = typeof value === "string" ? Number(value) : value;
  if (typeof number !== "number" || Number.isNaN(number)) throw invalid(`is not a time; give ${FORMS}`);
  if (number < 0) throw invalid(BEFORE_1970);
  const isKnownMs = isExact && typeof value === "number";
  if (number <= TIMESTAMP_MS_MAX && (isKnownMs || !isTooSmallForMs(number))) return Math.floor(number);
  const microseconds = isKnownMs ? null : parseEpoch(String(value));
  if (microseconds !== null) return Number(microseconds / 1000n);
  if (number > TIMESTAMP_MS_MAX) throw invalid(`is too large for a time; give ${FORMS}`);
  if (number < SECONDS_MIN) throw invalid("looks like a date or a year; write it with its time and zone, as in 2026-03-01T00:00:00Z");
  throw invalid("is before 1980, as seconds and as milliseconds; write such a time as in 1975-01-20T12:00:00Z");
}

/** Whether a number is more likely seconds, a year or a date such as 20240301 than milliseconds. */
export function isTooSmallForMs(value: number): boolean {
  return value > 0 && value < SECONDS_END;
}

function fromText(text: string, invalid: (problem: string) => Error): number {
  const time = parseTimeText(text);
  if (time === null || !hasTimeOfDay(time)) throw invalid(`is not a time from 1970 to 9999; give ${FORMS}`);
  if (!time.hasZone) throw invalid("has no time zone; add Z for UTC, or an offset such as +02:00");
  if (time.microseconds < 0n) throw invalid(BEFORE_1970);
  const ms = Number(time.microseconds / 1000n);
  if (ms > TIMESTAMP_MS_MAX) throw invalid(`is not a time from 1970 to 9999; give ${FORMS}`);
  return ms;
}
