/** Finds how far JSON is valid (RFC 8259). It works on bytes and allocates nothing, because it sees all of the input. */
import { BACKSLASH, isJsonWhiteSpace, QUOTE, SPACE } from "./ascii.ts";
import type { JsonGrammar } from "./json-grammar.ts";
import { isLiteral } from "./json-tokens.ts";

const PLUS = 0x2b;
const MINUS = 0x2d;
const DOT = 0x2e;
const ZERO = 0x30;
const NINE = 0x39;
const UPPER_E = 0x45;
const LOWER_E = 0x65;
const LOWER_U = 0x75;
const SHORT_ESCAPES = /* @__PURE__ */ tableOf('"\\/bfnrt');
const HEX_DIGITS = /* @__PURE__ */ tableOf("0123456789abcdefABCDEF");
/** The length of `\u00e9`. */
const UNICODE_ESCAPE_BYTES = 6;

export const JSON_WORDS: readonly string[] = ["true", "false", "null"];

/** Advances the grammar by each token. Returns the start of the first one that is invalid or not allowed, or else the length of `bytes`. */
export function acceptTokens(bytes: Uint8Array, grammar: JsonGrammar, words: readonly string[] = JSON_WORDS): number {
  for (let at = 0; at < bytes.length; ) {
    const start = at;
    const first = bytes[at++] ?? 0;
    if (first === QUOTE) {
      at = endOfStringContent(bytes, at);
      if (bytes[at++] !== QUOTE) return start;
    } else if (isLiteral(first)) {
      at = endOfLiteral(bytes, start, words);
      if (at < bytes.length && isLiteral(bytes[at] ?? 0)) return start;
    } else if (isJsonWhiteSpace(first)) continue;
    if (!grammar.accept(first)) return start;
  }
  return bytes.length;
}

/** Returns the position of the closing quote, or else of a control character, of an invalid escape, or of the end of `bytes`. */
export function endOfStringContent(bytes: Uint8Array, start: number): number {
  let at = start;
  while (at < bytes.length) {
    const byte = bytes[at] ?? 0;
    if (byte === QUOTE || byte < SPACE) break;
    if (byte !== BACKSLASH) at += 1;
    else if (SHORT_ESCAPES[bytes[at + 1] ?? 0] === 1) at += 2;
    else if (isUnicodeEscape(bytes, at)) at += UNICODE_ESCAPE_BYTES;
    else break;
  }
  return at;
}

/** Returns the position after the number or the one of `words` that is at `start`. Returns `start` if there is neither. */
function endOfLiteral(bytes: Uint8Array, start: number, words: readonly string[]): number {
  const end = endOfNumber(bytes, start);
  if (end > start) return end;
  for (const word of words) if (hasWord(bytes, start, word)) return start + word.length;
  return start;
}

function isUnicodeEscape(bytes: Uint8Array, start: number): boolean {
  for (let at = start + 2; at < start + UNICODE_ESCAPE_BYTES; at++) if (HEX_DIGITS[bytes[at] ?? 0] !== 1) return false;
  return bytes[start + 1] === LOWER_U;
}

/** Has 1 for the bytes of these ASCII characters. */
function tableOf(characters: string): Uint8Array {
  return Uint8Array.from({ length: 256 }, (_, byte) => Number(characters.includes(String.fromCharCode(byte))));
}

function endOfNumber(bytes: Uint8Array, start: number): number {
  const integerStart = bytes[start] === MINUS ? start + 1 : start;
  let end = bytes[integerStart] === ZERO ? integerStart + 1 : endOfDigits(bytes, integerStart);
  if (end === integerStart) return start;
  if (bytes[end] === DOT && isDigit(bytes[end + 1])) end = endOfDigits(bytes, end + 1);
  if (bytes[end] !== LOWER_E && bytes[end] !== UPPER_E) return end;
  const exponentStart = bytes[end + 1] === PLUS || bytes[end + 1] === MINUS ? end + 2 : end + 1;
  return isDigit(bytes[exponentStart]) ? endOfDigits(bytes, exponentStart) : end;
}

function endOfDigits(bytes: Uint8Array, start: number): number {
  let at = start;
  while (isDigit(bytes[at])) at += 1;
  return at;
}

function isDigit(byte = 0): boolean {
  return byte >= ZERO && byte <= NINE;
}

function hasWord(bytes: Uint8Array, start: number, word: string): boolean {
  for (let at = 0; at < word.length; at++) if (bytes[start + at] !== word.charCodeAt(at)) return false;
  return true;
}
