/** Splits JSON into tokens without building any value. It checks nothing, and agrees with `JSON.parse` as far as the JSON is valid. */
import { BACKSLASH, QUOTE } from "./ascii.ts";

/** Text, or its bytes in UTF-8. */
export type JsonSource = string | Uint8Array;

/** In place of a character, after the last one. */
export const END = -1;

/** This many characters of a string are read one by one. */
const LOOP_LENGTH = 8;

const LITERAL = 0;
const SPACE = 1;
const STRING = 2;
const OPENING = 3;
const CLOSING = 4;
const SEPARATOR = 5;
/** What each ASCII character starts. Any other is part of a literal. */
const KINDS = new Uint8Array(128);
for (const [characters, kind] of [
  [" \t\r\n", SPACE],
  ['"', STRING],
  ["[{", OPENING],
  ["]}", CLOSING],
  [",:", SEPARATOR],
] as const) {
  for (const character of characters) KINDS[character.charCodeAt(0)] = kind;
}

/** A cursor on a token: a bracket, a comma, a colon, a string with its quotes, or a run of other characters, such as a number. */
export class JsonTokens {
  start = 0;
  end = 0;
  /** How many arrays and objects are open after this token. */
  depth = 0;
  /** Whether this token is a string without its closing quote. */
  isUnterminated = false;
  /** Whether that string ends with a backslash, which escapes the first character of the next chunk. */
  #endsInEscape = false;
  #json: JsonSource;

  constructor(json: JsonSource) {
    this.#json = json;
  }

  /** Moves to the next token, and returns the code of its first character, or `END`. */
  next(): number {
    const json = this.#json;
    const { length } = json;
    let at = this.end;
    while (at < length) {
      const first = codeAt(json, at);
      const kind = kindOf(first);
      this.start = at++;
      if (kind === SPACE) continue;
      if (kind === STRING) at = this.#endOfString(at);
      else if (kind === OPENING) this.depth += 1;
      else if (kind === CLOSING) this.depth -= 1;
      else if (kind === LITERAL) while (at < length && isLiteral(codeAt(json, at))) at += 1;
      this.end = at;
      return first;
    }
    this.start = length;
    this.end = length;
    return END;
  }

  /** Moves over the next value, and returns where it starts. The cursor is then on its last token. */
  skipValue(): number {
    const outerDepth = this.depth;
    let first = this.next();
    const { start } = this;
    while (this.depth > outerDepth && first !== END) first = this.next();
    return start;
  }

  /** Goes on in the chunk that follows the present one, from whose start the positions then count. An unterminated string is resumed. */
  continueWith(chunk: JsonSource): void {
    this.#json = chunk;
    this.start = 0;
    this.end = this.isUnterminated ? this.#endOfString(this.#endsInEscape ? 1 : 0) : 0;
  }

  /** Returns the position after the closing quote. A loop is faster for a short string, and `indexOf` many times as fast for a long one. */
  #endOfString(from: number): number {
    const json = this.#json;
    const { length } = json;
    let at = from;
    this.isUnterminated = false;
    while (at < length) {
      const code = codeAt(json, at);
      if (code === QUOTE) return at + 1;
      at += code === BACKSLASH ? 2 : 1;
      if (at - from > LOOP_LENGTH && at < length) at = skipToQuote(json, at);
    }
    this.isUnterminated = true;
    this.#endsInEscape = at > length;
    return length;
  }
}

export function isOpening(code: number): boolean {
  return kindOf(code) === OPENING;
}

/** Whether a token that starts with this character is a number, `true`, `false`, `null`, or something invalid in their place. */
export function isLiteral(code: number): boolean {
  return kindOf(code) === LITERAL;
}

function kindOf(code: number): number {
  return code < KINDS.length ? (KINDS[code] ?? LITERAL) : LITERAL;
}

/** Returns the position of the next quote, or else of the end. If a backslash escapes that position, it returns that of the backslash. */
function skipToQuote(json: JsonSource, from: number): number {
  const quote = typeof json === "string" ? json.indexOf('"', from) : json.indexOf(QUOTE, from);
  const end = quote < 0 ? json.length : quote;
  let firstBackslash = end;
  while (firstBackslash > from && codeAt(json, firstBackslash - 1) === BACKSLASH) firstBackslash -= 1;
  return end - ((end - firstBackslash) % 2);
}

function codeAt(json: JsonSource, at: number): number {
  return typeof json === "string" ? json.charCodeAt(at) : (json[at] ?? END);
}
