/** Inspects JSON as text. Parsing and printing it again would round large numbers and reorder members. */

import { utf8Decoder, utf8Encoder } from "../bytes.ts";
import { BACKSLASH, COMMA, OPEN_BRACE, OPEN_BRACKET, QUOTE } from "./ascii.ts";
import { JsonGrammar } from "./json-grammar.ts";
import { END, type JsonSource, JsonTokens } from "./json-tokens.ts";
import { acceptTokens } from "./valid-tokens.ts";

/** Common parsers reject deeper nesting; jq 1.6 stops at 256 levels and counts an object as two. */
export const DEPTH_MAX = 100;
const SURROGATE_ESCAPE = /\\u[dD][89a-fA-F]/;
const ESCAPES = /\\u[dD][89abAB]..\\u[dD][c-fC-F]..|\\u[dD][89a-fA-F]..|\\./g;
/** The length of `\ud800`. */
const SINGLE_ESCAPE_LENGTH = 6;

const grammar = /* @__PURE__ */ new JsonGrammar();

/** Whether the UTF-8 is one JSON value that other parsers accept too. DuckDB, for example, rejects half of a surrogate pair. */
export function isPortableJson(bytes: Uint8Array, depthMax = DEPTH_MAX): boolean {
  return isJsonWithin(bytes, depthMax) && !(bytes.includes(BACKSLASH) && hasHalfSurrogate(utf8Decoder.decode(bytes)));
}

function isJsonWithin(bytes: Uint8Array, depthMax: number): boolean {
  grammar.restart();
  return acceptTokens(bytes, grammar) === bytes.length && grammar.isComplete && grammar.deepest <= depthMax;
}

/** JavaScript writes such an escape for a text that was cut inside an emoji. */
export function hasHalfSurrogate(text: string): boolean {
  if (!SURROGATE_ESCAPE.test(text)) return false;
  for (const [{ length }] of text.matchAll(ESCAPES)) if (length === SINGLE_ESCAPE_LENGTH) return true;
  return false;
}

/** Whether the text is one JSON value that is not nested too deeply. */
export function isShallowJson(text: string): boolean {
  return isJsonWithin(utf8Encoder.encode(text), DEPTH_MAX);
}

/** Whether the text is one JSON value. It takes little memory, however many values the text has. */
export function isJson(text: string): boolean {
  return isJsonWithin(utf8Encoder.encode(text), Number.POSITIVE_INFINITY);
}

/** Returns valid JSON on one line, without white space around it. */
export function toJsonLine(text: string): string {
  return text.trim().replace(/[\r\n]/g, " ");
}

/** Calls `visit` with the name of each member of an object, and the range of its value. Returns false for any other value. */
export function visitMembers(text: string, visit: (name: string, start: number, end: number) => void): boolean {
  const tokens = new JsonTokens(text);
  if (tokens.next() !== OPEN_BRACE) return false;
  while (tokens.next() === QUOTE) {
    const name = unquote(text.slice(tokens.start, tokens.end));
    // The colon.
    tokens.next();
    const start = tokens.skipValue();
    visit(name, start, tokens.end);
    if (tokens.next() !== COMMA) break;
  }
  return true;
}

/** Calls `visit` with the range of each element of an array. Returns false for any other value. */
export function visitElements(json: JsonSource, visit: (start: number, end: number) => void): boolean {
  const tokens = new JsonTokens(json);
  if (tokens.next() !== OPEN_BRACKET) return false;
  do {
    const start = tokens.skipValue();
    // An empty array has its closing bracket in place of a value.
    if (tokens.depth === 1) visit(start, tokens.end);
  } while (tokens.next() === COMMA);
  return true;
}

/** Returns the text of each member of an object, by name. `text` must be valid JSON. Any other value has no members. */
export function membersOf(text: string): Map<string, string> {
  const members = new Map<string, string>();
  visitMembers(text, (name, start, end) => members.set(name, text.slice(start, end)));
  return members;
}

/** Like `membersOf` for one member, which takes no memory however many others there are. */
export function memberOf(text: string, name: string): string | undefined {
  let member: string | undefined;
  visitMembers(text, (each, start, end) => {
    if (each === name) member = text.slice(start, end);
  });
  return member;
}

/**
 * Whether the text is exactly what `JSON.stringify` prints for the value that was parsed from it. The same then holds for each part of the
 * value, and printing a part is ten times as fast as finding it in the text.
 */
export function isPrintOf(parsed: unknown, text: string): boolean {
  return JSON.stringify(parsed) === text;
}

/** Returns the content of a member that is a string, and undefined for any other. */
export function stringMemberOf(text: string, name: string): string | undefined {
  const member = memberOf(text, name);
  return member?.startsWith('"') ? unquote(member) : undefined;
}

/** Whether two texts of valid JSON differ at most in the white space between their tokens. */
export function hasSameTokens(leftText: string, rightText: string): boolean {
  const left = new JsonTokens(leftText);
  const right = new JsonTokens(rightText);
  for (;;) {
    const first = left.next();
    if (right.next() !== first || leftText.slice(left.start, left.end) !== rightText.slice(right.start, right.end)) return false;
    if (first === END) return true;
  }
}

/** Returns the text of each element of an array. `text` must be valid JSON. Any other value has no elements. */
export function elementsOf(text: string): string[] {
  const elements: string[] = [];
  visitElements(text, (start, end) => elements.push(text.slice(start, end)));
  return elements;
}

/** Returns how deeply the arrays and objects of valid JSON are nested. */
export function depthOf(text: string): number {
  const tokens = new JsonTokens(text);
  let deepest = 0;
  while (tokens.next() !== END) deepest = Math.max(deepest, tokens.depth);
  return deepest;
}

/** Returns the content of a string, and any other value as it is written. */
export function unquote(json: string): string {
  if (json[0] !== '"') return json;
  return json.includes("\\") ? JSON.parse(json) : json.slice(1, -1);
}
