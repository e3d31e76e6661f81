/** Reads a body as JSON, including what common programs write in its place. */
import { decodeUtf8 } from "../../lib/bytes.ts";
import { isShallowJson } from "../../lib/encoding/json-text.ts";

const AS_STRING = '"$&"';
const NOT_FINITE = /NaN|-?Infinity/;
/** The closing quote is optional, or a body that ends inside a string would be scanned again from each of its escaped quotes. */
const STRING_OR_NOT_FINITE = /"[^"\\]*(?:\\.[^"\\]*)*"?|NaN|-?Infinity/g;

/**
 * Returns the text of a body, or null if it is not JSON. Windows programs often start it with a byte order mark. Python writes a bare
 * `NaN`, which becomes `notFinite` here so that the other fields can be read.
 */
export function jsonOf(body: Uint8Array, notFinite: string = AS_STRING): string | null {
  const decoded = decodeUtf8(body);
  const text = decoded?.startsWith("\ufeff") ? decoded.slice(1) : decoded;
  if (text === null || isShallowJson(text)) return text;
  const quoted = quoteNotFinite(text, notFinite);
  return quoted !== text && isShallowJson(quoted) ? quoted : null;
}

/** Turns each bare `NaN` and `Infinity` into a string, or into `notFinite`. */
export function quoteNotFinite(text: string, notFinite: string = AS_STRING): string {
  if (!NOT_FINITE.test(text)) return text;
  return text.replace(STRING_OR_NOT_FINITE, (token) => (token[0] === '"' ? token : token.replace(NOT_FINITE, notFinite)));
}
