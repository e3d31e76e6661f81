/** Reads the `Retry-After` header of HTTP (RFC 9110, section 10.2.3). */

/** Nine digits are over thirty years, so a longer number is probably not meant as a delay. */
const SECONDS_MAX = 999_999_999;

/** Returns the requested delay in ms, or undefined if the value is neither a date nor a number of seconds up to `secondsMax`. */
export function parseRetryAfter(header: string | null, nowMs: number, secondsMax: number = SECONDS_MAX): number | undefined {
  const text = header?.trim() ?? "";
  if (/^\d+(\.\d+)?$/.test(text)) return Number(text) <= secondsMax ? Math.ceil(Number(text) * 1000) : undefined;
  // HTTP's oldest date format names no time zone, and means GMT.
  const atMs = Date.parse(/:\d\d \d{4}$/.test(text) ? `${text} GMT` : text);
  return Number.isNaN(atMs) ? undefined : Math.max(0, atMs - nowMs);
}
