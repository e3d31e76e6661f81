/**
 * Finds given fields in JSON and validates it, in one pass that allocates nothing. It runs for every exported or searched record, where
 * `JSON.parse` and `visitMembers` together would take several times as long.
 */
import { DEPTH_MAX } from "../../lib/encoding/json-text.ts";

const TAB = 0x09;
const LINE_FEED = 0x0a;
const RETURN = 0x0d;
const SPACE = 0x20;
const QUOTE = 0x22;
const PLUS = 0x2b;
const COMMA = 0x2c;
const MINUS = 0x2d;
const DOT = 0x2e;
const ZERO = 0x30;
const NINE = 0x39;
const COLON = 0x3a;
const OPEN_BRACKET = 0x5b;
const BACKSLASH = 0x5c;
const CLOSE_BRACKET = 0x5d;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;
const UPPER_E = 0x45;
const LOWER_E = 0x65;
const LOWER_F = 0x66;
const LOWER_T = 0x74;
const BYTE_ORDER_MARK = 0xfeff;
const ESCAPES = /(?:\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})){1,100}/y;
/** Python writes these without quotes. */
const NOT_FINITE = /NaN|-?Infinity/y;
// biome-ignore lint/suspicious/noControlCharactersInRegex: JSON allows none in a string.
const END_OF_PLAIN_TEXT = /["\\\0-\x1f]/g;
/** A loop is faster for this many characters of a string, and a regular expression for more. */
const LOOP_LENGTH = 8;
/** In place of a position, if the text is not valid. In place of a character, past its end. */
const NONE = -1;
/** Comes before each name in the trie if a dot in a name must not pass for the start of another. No character has this code. */
const NAME_START = -2;

/** Where a field's value is in the latest text. */
export interface FieldRange {
  /** The range is empty if the field is absent. */
  readonly start: number;
  readonly end: number;
  /** Whether it has an escape or a bare `NaN`, so that it cannot be copied as it stands. */
  readonly isIrregular: boolean;
}

/** Also has the values that the path reaches through arrays. */
export interface FieldValues extends FieldRange {
  /** The start and the end of each. Only the first `itemBoundCount` numbers belong to the latest text. */
  readonly itemBounds: readonly number[];
  readonly itemBoundCount: number;
}

/** The name of a field, or an index in an array. */
export type PathStep = string | number;

export interface FinderOptions {
  /** Whether a path goes through every item of an array unless it has an index. The text may then be any JSON value. */
  readonly entersArrays?: boolean;
  /** Whether `{"a.b":1}` has the same path as `{"a":{"b":1}}`, which it has by default. */
  readonly splitsNames?: boolean;
  readonly depthMax?: number;
}

/** A node in the trie of the paths. Each edge is one character, or an index. A separator comes before each name. */
class PathNode implements FieldValues {
  start = 0;
  end = 0;
  isIrregular = false;
  readonly itemBounds: number[] = [];
  itemBoundCount = 0;
  /** Whether a path ends here. */
  isField = false;
  child: PathNode | null = null;
  itemsByIndex: Map<number, PathNode> | null = null;

  constructor(
    readonly code: number,
    readonly sibling: PathNode | null,
  ) {}

  follow(code: number): PathNode | null {
    let node = this.child;
    while (node !== null && node.code !== code) node = node.sibling;
    return node;
  }

  /** Returns the node that the step leads to, and creates it if need be. */
  extend(step: PathStep, separator: number): PathNode {
    if (typeof step === "number") {
      this.itemsByIndex ??= new Map();
      const item = this.itemsByIndex.get(step) ?? new PathNode(NONE, null);
      this.itemsByIndex.set(step, item);
      return item;
    }
    let node = this.#extendBy(separator);
    for (let at = 0; at < step.length; at++) node = node.#extendBy(step.charCodeAt(at));
    return node;
  }

  #extendBy(code: number): PathNode {
    const existing = this.follow(code);
    if (existing !== null) return existing;
    this.child = new PathNode(code, this.child);
    return this.child;
  }
}

export class FieldFinder {
  readonly #root = new PathNode(NONE, null);
  readonly #fields: PathNode[] = [];
  readonly #entersArrays: boolean;
  readonly #separator: number;
  readonly #depthMax: number;
  /** Whether the latest text had one of the fields twice, outside of arrays. */
  hasRepeatedField = false;
  /** Whether the latest `find` failed at `depthMax`. */
  isTooDeep = false;
  /** Whether the latest text had a byte order mark or a bare `NaN` or `Infinity`, which JSON does not allow. */
  hasExtension = false;
  #lastIrregularAt = NONE;
  /** How many arrays enclose the current value. */
  #arrayDepth = 0;

  constructor({ entersArrays = false, splitsNames = true, depthMax = DEPTH_MAX }: FinderOptions = {}) {
    this.#separator = splitsNames ? DOT : NAME_START;
    this.#depthMax = depthMax;
    this.#entersArrays = entersArrays;
  }

  /** Returns a range that each `find` updates. `{"a":{"b":1}}` and `{"a.b":1}` both have the path `a.b`. The last occurrence counts. */
  add(path: string): FieldRange {
    return this.addSteps([path]);
  }

  addSteps(steps: readonly PathStep[]): FieldValues {
    const field = steps.reduce((node, step) => node.extend(step, this.#separator), this.#root);
    if (!field.isField) this.#fields.push(field);
    field.isField = true;
    return field;
  }

  /** Returns false, and leaves the ranges undefined, unless the text is an object that `jsonOf` accepts. */
  find(text: string): boolean {
    for (const field of this.#fields) {
      field.end = field.start;
      field.itemBoundCount = 0;
    }
    this.#lastIrregularAt = NONE;
    this.#arrayDepth = 0;
    this.hasRepeatedField = false;
    this.isTooDeep = false;
    const hasMark = codeAt(text, 0) === BYTE_ORDER_MARK;
    this.hasExtension = hasMark;
    const start = skipSpace(text, hasMark ? 1 : 0);
    const end = this.#entersArrays || codeAt(text, start) === OPEN_BRACE ? this.#skipValue(text, start, this.#root, 0) : NONE;
    return end !== NONE && skipSpace(text, end) === text.length;
  }

  /** The paths of its fields continue from `parent`, which is null if none of them is wanted. */
  #skipObject(text: string, from: number, parent: PathNode | null, depth: number): number {
    let at = skipSpace(text, from + 1);
    if (codeAt(text, at) === CLOSE_BRACE) return at + 1;
    for (; codeAt(text, at) === QUOTE; at = skipSpace(text, at + 1)) {
      const nameEnd = this.#skipString(text, at);
      if (nameEnd === NONE) return NONE;
      const node = this.#lastIrregularAt > at ? followEscaped(parent, text.slice(at, nameEnd)) : follow(parent, text, at + 1, nameEnd - 1);
      const colon = skipSpace(text, nameEnd);
      if (codeAt(text, colon) !== COLON) return NONE;
      const start = skipSpace(text, colon + 1);
      const end = this.#skipValue(text, start, node, depth);
      if (end === NONE) return NONE;
      if (node?.isField) this.#keep(node, start, end);
      at = skipSpace(text, end);
      if (codeAt(text, at) !== COMMA) return codeAt(text, at) === CLOSE_BRACE ? at + 1 : NONE;
    }
    return NONE;
  }

  #skipArray(text: string, from: number, node: PathNode | null, depth: number): number {
    let at = skipSpace(text, from + 1);
    if (codeAt(text, at) === CLOSE_BRACKET) return at + 1;
    this.#arrayDepth += 1;
    for (let index = 0; ; index++) {
      const end = node === null ? this.#skipValue(text, at, null, depth) : this.#skipItem(text, at, node, index, depth);
      if (end === NONE) return NONE;
      at = skipSpace(text, end);
      if (codeAt(text, at) !== COMMA) break;
      at = skipSpace(text, at + 1);
    }
    this.#arrayDepth -= 1;
    return codeAt(text, at) === CLOSE_BRACKET ? at + 1 : NONE;
  }

  /** An item is read twice only if one path has its index and another has none. A path needs an index to enter an array in an array. */
  #skipItem(text: string, at: number, array: PathNode, index: number, depth: number): number {
    const indexed = array.itemsByIndex?.get(index);
    const takesEveryItem = (array.isField || array.follow(this.#separator) !== null) && codeAt(text, at) !== OPEN_BRACKET;
    if (indexed !== undefined) {
      const end = this.#skipValue(text, at, indexed, depth);
      if (indexed.isField) this.#keep(indexed, at, end);
      if (end === NONE || !takesEveryItem) return end;
    }
    const end = this.#skipValue(text, at, takesEveryItem ? array : null, depth);
    if (takesEveryItem && array.isField) this.#keep(array, at, end);
    return end;
  }

  #keep(field: PathNode, start: number, end: number): void {
    if (this.#arrayDepth > 0) {
      field.itemBounds[field.itemBoundCount++] = start;
      field.itemBounds[field.itemBoundCount++] = end;
    } else {
      if (field.start < field.end) this.hasRepeatedField = true;
      field.start = start;
      field.end = end;
      field.isIrregular = this.#lastIrregularAt >= start;
    }
  }

  #skipValue(text: string, at: number, node: PathNode | null, depth: number): number {
    const code = codeAt(text, at);
    if (code === QUOTE) return this.#skipString(text, at);
    if (isDigit(code) || (code === MINUS && isDigit(codeAt(text, at + 1)))) return skipNumber(text, at);
    if (depth === this.#depthMax && (code === OPEN_BRACE || code === OPEN_BRACKET)) {
      this.isTooDeep = true;
      return NONE;
    }
    if (code === OPEN_BRACE) return this.#skipObject(text, at, node?.follow(this.#separator) ?? null, depth + 1);
    if (code === OPEN_BRACKET) return this.#skipArray(text, at, this.#entersArrays ? node : null, depth + 1);
    const word = code === LOWER_T ? "true" : code === LOWER_F ? "false" : "null";
    if (text.startsWith(word, at)) return at + word.length;
    this.hasExtension = true;
    return this.#skipIrregular(NOT_FINITE, text, at);
  }

  #skipString(text: string, from: number): number {
    let at = skipPlainText(text, from + 1);
    while (codeAt(text, at) === BACKSLASH) {
      at = this.#skipIrregular(ESCAPES, text, at);
      if (at === NONE) return NONE;
      at = skipPlainText(text, at);
    }
    return codeAt(text, at) === QUOTE ? at + 1 : NONE;
  }

  #skipIrregular(form: RegExp, text: string, at: number): number {
    this.#lastIrregularAt = at;
    form.lastIndex = at;
    return form.test(text) ? form.lastIndex : NONE;
  }
}

/** Returns the position of the next quote, backslash or control character, or the end of the text. */
function skipPlainText(text: string, from: number): number {
  const loopEnd = Math.min(text.length, from + LOOP_LENGTH);
  for (let at = from; at < loopEnd; at++) {
    const code = text.charCodeAt(at);
    if (code === QUOTE || code === BACKSLASH || code < SPACE) return at;
  }
  END_OF_PLAIN_TEXT.lastIndex = loopEnd;
  return END_OF_PLAIN_TEXT.test(text) ? END_OF_PLAIN_TEXT.lastIndex - 1 : text.length;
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
    if (code > SPACE || (code !== SPACE && code !== LINE_FEED && code !== RETURN && code !== TAB)) return at;
  }
}

function isDigit(code: number): boolean {
  return code >= ZERO && code <= NINE;
}

function codeAt(text: string, at: number): number {
  return at < text.length ? text.charCodeAt(at) : NONE;
}
