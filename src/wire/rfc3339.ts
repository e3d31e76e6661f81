/** Parses and formats RFC 3339 timestamps from 1970 to 9999, as the protocols write them. `time-parser.ts` reads those of users. */
import { parseStrictU64 } from "./integers.ts";

const TIMESTAMP = /^(\d{4})-(\d{2})-(\d{2})T(\d{2}):(\d{2}):(\d{2})(?:\.(\d{1,100}))?(Z|[+-]\d{2}:\d{2})$/;
/** The last millisecond of the year 9999. */
export const TIMESTAMP_MS_MAX = 253_402_300_799_999;

/** Parses a UTC timestamp that ends in `Z`, or plain Unix milliseconds. Returns Unix milliseconds, or null if invalid. */
export function parsePicoTimestamp(text: string): number | null {
  const unixMs = parseStrictU64(text);
  if (unixMs !== null) return unixMs > BigInt(TIMESTAMP_MS_MAX) ? null : Number(unixMs);
  return text.endsWith("Z") ? parseTimestamp(text) : null;
}

/** Parses a timestamp with `Z` or a numeric offset, truncated to milliseconds. Returns Unix milliseconds, or null if invalid. */
export function parseTimestamp(text: string): number | null {
  const match = TIMESTAMP.exec(text);
  if (match === null) return null;
  const [year, month, day, hour, minute, second] = match.slice(1, 7).map(Number);
  if (year === undefined || month === undefined || day === undefined) return null;
  if (hour === undefined || minute === undefined || second === undefined) return null;
  if (hour > 23 || minute > 59 || second > 59) return null;
  const offsetMs = parseOffset(match[8] ?? "");
  if (offsetMs === null) return null;
  const fractionMs = Number((match[7] ?? "").padEnd(3, "0").slice(0, 3));
  const localMs = Date.UTC(year, month - 1, day, hour, minute, second, fractionMs);
  // `Date.UTC` rolls over invalid days, such as February 30, and maps years below 100 to the 20th century.
  const calendar = new Date(localMs);
  const isSame = calendar.getUTCFullYear() === year && calendar.getUTCMonth() === month - 1 && calendar.getUTCDate() === day;
  const ms = localMs - offsetMs;
  return isSame && ms >= 0 && ms <= TIMESTAMP_MS_MAX ? ms : null;
}

/** Formats as `2100-01-01T00:00:00Z`, with exactly three fractional digits unless the time is a whole second. */
export function formatTimestamp(ms: number): string {
  const text = new Date(ms).toISOString();
  return ms % 1000 === 0 ? `${text.slice(0, -5)}Z` : text;
}

function parseOffset(text: string): number | null {
  if (text === "Z") return 0;
  const hours = Number(text.slice(1, 3));
  const minutes = Number(text.slice(4, 6));
  if (hours > 23 || minutes > 59) return null;
  return (text.startsWith("-") ? -1 : 1) * (hours * 60 + minutes) * 60_000;
}
