/** Media types (RFC 9110, section 8.3.1). Streams compare only the type and subtype, case-insensitively, and ignore parameters. */

/** Returns `text/plain` for `Text/Plain; charset=utf-8`. */
export function mimeOf(contentType: string): string {
  const semicolon = contentType.indexOf(";");
  return (semicolon < 0 ? contentType : contentType.slice(0, semicolon)).trim().toLowerCase();
}

/** Whether streams of this MIME type hold one JSON value per record. */
export function isJsonMime(mime: string): boolean {
  return mime === "application/json" || mime.endsWith("+json");
}
