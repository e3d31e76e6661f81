/** Parses JSON without rounding its numbers. */
import { depthOf, toJsonLine } from "../../lib/encoding/json-text.ts";

/** Stored results and steps may be deep enough to overflow the stack. */
const PARSED_DEPTH_MAX = 1000;

/** `JSON.rawJSON` is ES2026 and not yet in the type definitions. */
const { rawJSON } = JSON as JSON & { rawJSON(text: string): unknown };

/** Returns a value that `JSON.stringify` prints with the digits of each number as they were written. Throws `SyntaxError`. */
export function parseExactJson(json: string): unknown {
  return JSON.parse(json, keepDigits);
}

/** Returns valid JSON on one line, and without spaces unless it is too deep to be parsed and printed again. */
export function compactJson(json: string): string {
  return depthOf(json) > PARSED_DEPTH_MAX ? toJsonLine(json) : JSON.stringify(parseExactJson(json));
}

function keepDigits(_name: string, value: unknown, context?: { readonly source: string }): unknown {
  return typeof value === "number" && context !== undefined ? rawJSON(context.source) : value;
}
