/** Media types (RFC 9110, section 8.3.1). Streams compare only the type and subtype, case-insensitively, and ignore parameters. */

/** The content type of a stream that was created without one. */
export const OCTET_STREAM = "application/octet-stream";

/** Returns `text/plain` for `Text/Plain; charset=utf-8`. */
export function mimeOf(contentType: string): string {
  const semicolon = contentType.indexOf(";");
  return (semicolon < 0 ? contentType : contentType.slice(0, semicolon)).trim().toLowerCase();
}

/** Only a stream of this type can be given another. */
export function isDefaultType(contentType: string): boolean {
  return mimeOf(contentType) === OCTET_STREAM;
}

/** Whether the text is a type and a subtype, with any parameters, in printable ASCII. */
export function hasMediaTypeSyntax(text: string): boolean {
  return /^[\w!#$&^.+-]+\/[\w!#$&^.+-]+(?: ?;[\x20-\x7e]*)?$/.test(text);
}

/** Whether streams of this MIME type hold one JSON value per record. */
export function isJsonMime(mime: string): boolean {
  return mime === "application/json" || mime.endsWith("+json");
}

/** Whether a body of this MIME type has one JSON value on each line. */
export function isJsonLinesMime(mime: string): boolean {
  return mime === "application/x-ndjson" || mime === "application/jsonl" || mime === "application/ndjson";
}
