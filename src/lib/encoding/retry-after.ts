/** Reads the `Retry-After` header of HTTP (RFC 9110, section 10.2.3). */

/** Returns the requested delay in ms, or undefined if the value is neither a number of seconds nor a date. */
export function parseRetryAfter(header: string | null, nowMs: number): number | undefined {
  const text = header?.trim() ?? "";
  // Nine digits are over thirty years, so a longer number is not meant as a delay.
  if (/^\d{1,9}(\.\d+)?$/.test(text)) return Math.ceil(Number(text) * 1000);
  // HTTP's oldest date format names no time zone, and means GMT.
  const atMs = Date.parse(/:\d\d \d{4}$/.test(text) ? `${text} GMT` : text);
  return Number.isNaN(atMs) ? undefined : Math.max(0, atMs - nowMs);
}
