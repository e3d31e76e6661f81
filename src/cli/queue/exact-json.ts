/** Parses JSON without rounding its numbers. */

/** `JSON.rawJSON` is ES2026 and not yet in the type definitions. */
const { rawJSON } = JSON as JSON & { rawJSON(text: string): unknown };

/** Returns a value that `JSON.stringify` prints with the digits of each number as they were written. Throws `SyntaxError`. */
export function parseExactJson(json: string): unknown {
  return JSON.parse(json, keepDigits);
}

function keepDigits(_name: string, value: unknown, context?: { readonly source: string }): unknown {
  return typeof value === "number" && context !== undefined ? rawJSON(context.source) : value;
}
