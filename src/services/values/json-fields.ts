/** Walks the fields of a JSON object as text, without building it. */
import { unquote } from "./column-values.ts";

const QUOTE = 0x22;
const COMMA = 0x2c;
const BACKSLASH = 0x5c;
const OPEN_BRACKET = 0x5b;
const CLOSE_BRACKET = 0x5d;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;
const SPACE = 0x20;

/** Gets a field's path and the range of its value in the text. Returns true to visit the fields of that value too. */
export type FieldVisitor = (path: string, start: number, end: number) => boolean;

/** `text` must be valid JSON. Returns false if it is not an object. `{"a":{"b":1}}` and `{"a.b":1}` both have the path `a.b`. */
export function visitFields(text: string, visit: FieldVisitor, from = 0, prefix = ""): boolean {
  let at = skipSpace(text, from);
  if (text.charCodeAt(at) !== OPEN_BRACE) return false;
  at = skipSpace(text, at + 1);
  while (text.charCodeAt(at) === QUOTE) {
    const nameEnd = stringEnd(text, at);
    const path = prefix + unquote(text.slice(at, nameEnd));
    const start = skipSpace(text, skipSpace(text, nameEnd) + 1);
    const end = valueEnd(text, start);
    if (visit(path, start, end)) visitFields(text, visit, start, `${path}.`);
    at = skipSpace(text, end);
    if (text.charCodeAt(at) !== COMMA) break;
    at = skipSpace(text, at + 1);
  }
  return true;
}

function skipSpace(text: string, from: number): number {
  let at = from;
  while (text.charCodeAt(at) <= SPACE) at++;
  return at;
}

function stringEnd(text: string, start: number): number {
  let at = start + 1;
  for (let code = text.charCodeAt(at); code !== QUOTE; code = text.charCodeAt(at)) at += code === BACKSLASH ? 2 : 1;
  return at + 1;
}

/** The value is inside an object, so something follows it. */
function valueEnd(text: string, start: number): number {
  let depth = 0;
  for (let at = start; ; ) {
    const code = text.charCodeAt(at);
    if (depth === 0 && (code === COMMA || code === CLOSE_BRACE || code <= SPACE)) return at;
    if (code === OPEN_BRACE || code === OPEN_BRACKET) depth++;
    else if (code === CLOSE_BRACE || code === CLOSE_BRACKET) depth--;
    at = code === QUOTE ? stringEnd(text, at) : at + 1;
  }
}
