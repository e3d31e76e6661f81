/**
 * Finds given fields in a JSON object and validates it, in one pass that allocates nothing. It runs for every exported record, where
 * `JSON.parse` and `visitFields` together would take several times as long.
 */
import { DEPTH_MAX } from "../../lib/json-text.ts";

const [TAB, LINE_FEED, RETURN, SPACE] = [0x09, 0x0a, 0x0d, 0x20];
const [QUOTE, PLUS, COMMA, MINUS, DOT, ZERO, NINE, COLON] = [0x22, 0x2b, 0x2c, 0x2d, 0x2e, 0x30, 0x39, 0x3a];
const [OPEN_BRACKET, BACKSLASH, CLOSE_BRACKET, OPEN_BRACE, CLOSE_BRACE] = [0x5b, 0x5c, 0x5d, 0x7b, 0x7d];
const [UPPER_E, LOWER_E, LOWER_F, LOWER_T] = [0x45, 0x65, 0x66, 0x74];
const ESCAPE = /\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})/y;
/** In place of a position, if the text is not valid. In place of a character, past its end. */
const NONE = -1;

/** Where a field's value is in the latest text. */
export interface FieldRange {
  /** The range is empty if the field is absent. */
  readonly start: number;
  readonly end: number;
  readonly hasEscape: boolean;
}

/** A node in the trie of the paths. Each edge is one character. */
class PathNode implements FieldRange {
  start = 0;
  end = 0;
  hasEscape = false;
  child: PathNode | null = null;

  constructor(
    readonly code: number,
    readonly sibling: PathNode | null,
  ) {}

  follow(code: number): PathNode | null {
    let node = this.child;
    while (node !== null && node.code !== code) node = node.sibling;
    return node;
  }
}

export class FieldFinder {
  readonly #root = new PathNode(NONE, null);
  readonly #fields: PathNode[] = [];
  #lastEscapeAt = NONE;

  /** Returns a range that each `find` updates. `{"a":{"b":1}}` and `{"a.b":1}` both have the path `a.b`. The last occurrence counts. */
  add(path: string): FieldRange {
    let node = this.#root;
    for (let at = 0; at < path.length; at++) {
      const code = path.charCodeAt(at);
      if (node.follow(code) === null) node.child = new PathNode(code, node.child);
      node = node.follow(code) ?? node;
    }
    this.#fields.push(node);
    return node;
  }

  /** Returns false, and leaves the ranges undefined, unless the text is an object that `isShallowJson` accepts. */
  find(text: string): boolean {
    for (const field of this.#fields) field.end = field.start;
    this.#lastEscapeAt = NONE;
    const start = skipSpace(text, 0);
    const end = codeAt(text, start) === OPEN_BRACE ? this.#skipObject(text, start, this.#root, 1) : NONE;
    return end !== NONE && skipSpace(text, end) === text.length;
  }

  /** The paths of its fields continue from `parent`, which is null if none of them is wanted. */
  #skipObject(text: string, from: number, parent: PathNode | null, depth: number): number {
    let at = skipSpace(text, from + 1);
    if (codeAt(text, at) === CLOSE_BRACE) return at + 1;
    for (; codeAt(text, at) === QUOTE; at = skipSpace(text, at + 1)) {
      const nameEnd = this.#skipString(text, at);
      if (nameEnd === NONE) return NONE;
      const node = this.#lastEscapeAt > at ? followEscaped(parent, text.slice(at, nameEnd)) : follow(parent, text, at + 1, nameEnd - 1);
      const colon = skipSpace(text, nameEnd);
      if (codeAt(text, colon) !== COLON) return NONE;
      const start = skipSpace(text, colon + 1);
      const end = this.#skipValue(text, start, node, depth);
      if (end === NONE) return NONE;
      if (node !== null) {
        node.start = start;
        node.end = end;
        node.hasEscape = this.#lastEscapeAt > start;
      }
      at = skipSpace(text, end);
      if (codeAt(text, at) !== COMMA) return codeAt(text, at) === CLOSE_BRACE ? at + 1 : NONE;
    }
    return NONE;
  }

  #skipArray(text: string, from: number, depth: number): number {
    let at = skipSpace(text, from + 1);
    if (codeAt(text, at) === CLOSE_BRACKET) return at + 1;
    for (; ; at = skipSpace(text, at + 1)) {
      const end = this.#skipValue(text, at, null, depth);
      if (end === NONE) return NONE;
      at = skipSpace(text, end);
      if (codeAt(text, at) !== COMMA) return codeAt(text, at) === CLOSE_BRACKET ? at + 1 : NONE;
    }
  }

  #skipValue(text: string, at: number, node: PathNode | null, depth: number): number {
    const code = codeAt(text, at);
    if (code === QUOTE) return this.#skipString(text, at);
    if (code === MINUS || isDigit(code)) return skipNumber(text, at);
    if (code === OPEN_BRACE) return depth < DEPTH_MAX ? this.#skipObject(text, at, node?.follow(DOT) ?? null, depth + 1) : NONE;
    if (code === OPEN_BRACKET) return depth < DEPTH_MAX ? this.#skipArray(text, at, depth + 1) : NONE;
    const word = code === LOWER_T ? "true" : code === LOWER_F ? "false" : "null";
    return text.startsWith(word, at) ? at + word.length : NONE;
  }

  #skipString(text: string, from: number): number {
    for (let at = from + 1; at < text.length; at++) {
      const code = text.charCodeAt(at);
      if (code === QUOTE) return at + 1;
      if (code < SPACE) return NONE;
      if (code !== BACKSLASH) continue;
      this.#lastEscapeAt = at;
      ESCAPE.lastIndex = at++;
      if (!ESCAPE.test(text)) return NONE;
    }
    return NONE;
  }
}

function follow(from: PathNode | null, text: string, start: number, end: number): PathNode | null {
  let node = from;
  for (let at = start; at < end && node !== null; at++) node = node.follow(text.charCodeAt(at));
  return node;
}

function followEscaped(from: PathNode | null, json: string): PathNode | null {
  const name: string = JSON.parse(json);
  return follow(from, name, 0, name.length);
}

function skipNumber(text: string, from: number): number {
  let at = codeAt(text, from) === MINUS ? from + 1 : from;
  at = codeAt(text, at) === ZERO ? at + 1 : skipDigits(text, at);
  if (at !== NONE && codeAt(text, at) === DOT) at = skipDigits(text, at + 1);
  if (at === NONE || (codeAt(text, at) !== LOWER_E && codeAt(text, at) !== UPPER_E)) return at;
  const sign = codeAt(text, at + 1);
  return skipDigits(text, sign === PLUS || sign === MINUS ? at + 2 : at + 1);
}

/** There must be at least one. */
function skipDigits(text: string, from: number): number {
  let at = from;
  while (isDigit(codeAt(text, at))) at++;
  return at > from ? at : NONE;
}

function skipSpace(text: string, from: number): number {
  for (let at = from; ; at++) {
    const code = codeAt(text, at);
    if (code !== SPACE && code !== LINE_FEED && code !== RETURN && code !== TAB) return at;
  }
}

function isDigit(code: number): boolean {
  return code >= ZERO && code <= NINE;
}

function codeAt(text: string, at: number): number {
  return at < text.length ? text.charCodeAt(at) : NONE;
}
