/** Inspects JSON as text. Parsing and printing it again would round large numbers and reorder members. */

/** Common parsers reject deeper nesting; jq 1.6 stops at 256 levels and counts an object as two. */
const DEPTH_MAX = 100;
const SURROGATE_ESCAPE = /\\u[dD][89a-fA-F]/;
const ESCAPES = /\\u[dD][89abAB]..\\u[dD][c-fC-F]..|\\u[dD][89a-fA-F]..|\\./g;
/** The length of `\ud800`. */
const SINGLE_ESCAPE_LENGTH = 6;

/** Whether the text is one JSON value that other parsers accept too. DuckDB, for example, rejects half of a surrogate pair. */
export function isPortableJson(text: string): boolean {
  if (!isJson(text)) return false;
  if (SURROGATE_ESCAPE.test(text) && text.match(ESCAPES)?.some(({ length }) => length === SINGLE_ESCAPE_LENGTH)) return false;
  return text.length <= 2 * DEPTH_MAX || depthOf(text) <= DEPTH_MAX;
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

function depthOf(text: string): number {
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

function closingQuote(text: string, openingQuote: number): number {
  let at = openingQuote + 1;
  while (at < text.length && text[at] !== '"') at += text[at] === "\\" ? 2 : 1;
  return at;
}
