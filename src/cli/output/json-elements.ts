/** Splits a page of a Durable Streams JSON stream into its values. Parsing and printing them again would round large numbers. */
import { BACKSLASH, COMMA, QUOTE } from "../../lib/encoding/ascii.ts";

const OPENING_BRACKETS = [0x5b, 0x7b];
const CLOSING_BRACKETS = [0x5d, 0x7d];

/** Returns the elements of a non-empty JSON array, byte for byte. If the bytes are not an array, returns them as one element. */
export function splitJsonArray(bytes: Uint8Array): Uint8Array[] {
  const end = bytes.length - 1;
  if (bytes[0] !== OPENING_BRACKETS[0] || bytes[end] !== CLOSING_BRACKETS[0]) return [bytes];
  const elements: Uint8Array[] = [];
  let start = 1;
  let depth = 0;
  let isInString = false;
  for (let at = start; at < end; at++) {
    const byte = bytes[at] ?? 0;
    if (byte === QUOTE) isInString = !isInString;
    else if (isInString) at += byte === BACKSLASH ? 1 : 0;
    else if (OPENING_BRACKETS.includes(byte)) depth++;
    else if (CLOSING_BRACKETS.includes(byte)) depth--;
    else if (byte === COMMA && depth === 0) {
      elements.push(bytes.subarray(start, at));
      start = at + 1;
    }
  }
  elements.push(bytes.subarray(start, end));
  return elements;
}
