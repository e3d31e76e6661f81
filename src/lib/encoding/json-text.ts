/** Inspects JSON as text. Parsing and printing it again would round large numbers and reorder members. */

/** Common parsers reject deeper nesting; jq 1.6 stops at 256 levels and counts an object as two. */
export const DEPTH_MAX = 100;
/** Parsing is the fastest check, but its result can take forty times the memory of the text. */
const PARSED_LENGTH_MAX = 256 * 1024;
const SCALAR_CHARACTER = /[\w.+-]/;
const SURROGATE_ESCAPE = /\\u[dD][89a-fA-F]/;
const ESCAPES = /\\u[dD][89abAB]..\\u[dD][c-fC-F]..|\\u[dD][89a-fA-F]..|\\./g;
/** The length of `\ud800`. */
const SINGLE_ESCAPE_LENGTH = 6;

/** Whether the text is one JSON value that other parsers accept too. DuckDB, for example, rejects half of a surrogate pair. */
export function isPortableJson(text: string): boolean {
  return !hasHalfSurrogate(text) && isShallowJson(text);
}

/** JavaScript writes such an escape for a text that was cut inside an emoji. */
export function hasHalfSurrogate(text: string): boolean {
  if (!SURROGATE_ESCAPE.test(text)) return false;
  for (const [{ length }] of text.matchAll(ESCAPES)) if (length === SINGLE_ESCAPE_LENGTH) return true;
  return false;
}

/** Whether the text is one JSON value that is not nested too deeply. */
export function isShallowJson(text: string): boolean {
  if (text.length > PARSED_LENGTH_MAX) return skipSpace(text, skipValue(text, 0, 0)) === text.length;
  return isJson(text) && (text.length <= 2 * DEPTH_MAX || depthOf(text) <= DEPTH_MAX);
}

/** Returns the position after the value at `from`, or NaN if it is invalid or too deep. Builds no object or array. */
function skipValue(text: string, from: number, depth: number): number {
  const start = skipSpace(text, from);
  const opening = text[start];
  if (opening !== "{" && opening !== "[") return skipScalar(text, start);
  if (depth === DEPTH_MAX) return Number.NaN;
  const closing = opening === "{" ? "}" : "]";
  let at = skipSpace(text, start + 1);
  if (text[at] === closing) return at + 1;
  for (; ; at = skipSpace(text, at + 1)) {
    if (opening === "{") {
      const colon = text[at] === '"' ? skipSpace(text, skipScalar(text, at)) : Number.NaN;
      at = text[colon] === ":" ? colon + 1 : Number.NaN;
    }
    at = skipSpace(text, skipValue(text, at, depth + 1));
    if (text[at] !== ",") return text[at] === closing ? at + 1 : Number.NaN;
  }
}

function skipScalar(text: string, start: number): number {
  let end = text[start] === '"' ? closingQuote(text, start) + 1 : start;
  while (SCALAR_CHARACTER.test(text[end] ?? "")) end++;
  return end > start && isJson(text.slice(start, end)) ? end : Number.NaN;
}

function skipSpace(text: string, from: number): number {
  let at = from;
  while (text[at] === " " || text[at] === "\n" || text[at] === "\r" || text[at] === "\t") at++;
  return at;
}

export function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

/** Returns valid JSON on one line, without white space around it. */
export function toJsonLine(text: string): string {
  return text.trim().replace(/[\r\n]/g, " ");
}

/** Returns the text of each member of an object, by name. `text` must be valid JSON. Any other value has no members. */
export function membersOf(text: string): Map<string, string> {
  const members = new Map<string, string>();
  if (!text.trimStart().startsWith("{")) return members;
  let depth = 0;
  let start = text.indexOf("{") + 1;
  let colon = -1;
  for (let at = start; at < text.length; at++) {
    const character = text[at];
    if (character === '"') at = closingQuote(text, at);
    else if (character === "{" || character === "[") depth++;
    else if (depth > 0) depth -= character === "}" || character === "]" ? 1 : 0;
    else if (character === ":") colon = at;
    else if ((character === "," || character === "}") && colon > start) {
      members.set(JSON.parse(text.slice(start, colon)), text.slice(colon + 1, at).trim());
      start = at + 1;
    }
  }
  return members;
}

/** Returns the text of each element of an array. `text` must be valid JSON. Any other value has no elements. */
export function elementsOf(text: string): string[] {
  const elements: string[] = [];
  if (!text.trimStart().startsWith("[")) return elements;
  let depth = 0;
  let start = text.indexOf("[") + 1;
  for (let at = start; at < text.length; at++) {
    const character = text[at];
    if (character === '"') at = closingQuote(text, at);
    else if (character === "{" || character === "[") depth++;
    else if (depth > 0) depth -= character === "}" || character === "]" ? 1 : 0;
    else if (character === "," || character === "]") {
      const element = text.slice(start, at).trim();
      if (element !== "") elements.push(element);
      start = at + 1;
    }
  }
  return elements;
}

/** Returns how deeply the arrays and objects of valid JSON are nested. */
export function depthOf(text: string): number {
  let depth = 0;
  let deepest = 0;
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character === '"') at = closingQuote(text, at);
    else if (character === "{" || character === "[") deepest = Math.max(deepest, ++depth);
    else if (character === "}" || character === "]") depth--;
  }
  return deepest;
}

/** Returns the length of the text if the string does not end. On a long string, `indexOf` is many times as fast as a loop. */
function closingQuote(text: string, openingQuote: number): number {
  for (let at = text.indexOf('"', openingQuote + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let backslashCount = 0;
    while (text[at - backslashCount - 1] === "\\") backslashCount++;
    if (backslashCount % 2 === 0) return at;
  }
  return text.length;
}
