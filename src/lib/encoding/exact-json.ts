/** Parses and prints JSON without rounding the numbers that a double cannot hold. */

/** The access to the source text of JSON is ES2026, and not yet in the type definitions. */
interface JsonWithSource {
  parse(text: string, revive: (name: string, value: unknown, context: { readonly source: string }) => unknown): unknown;
  rawJSON(text: string): unknown;
}

const { parse, rawJSON } = JSON as unknown as JsonWithSource;

/** Returns a value that `JSON.stringify` prints with the digits of each number as they were written. Throws `SyntaxError`. */
export function parseExactJson(json: string): unknown {
  return parse(json, (_, value, { source }) => (typeof value === "number" ? rawJSON(source) : value));
}

/** Parses each integer of 16 or more digits as a bigint. Throws `SyntaxError`. */
export function parseWithBigInts(json: string): unknown {
  return parse(json, (_, value, { source }) => (typeof value === "number" && /^-?\d{16,}$/.test(source) ? BigInt(source) : value));
}

/** Prints bigints as JSON numbers with all their digits. */
export function stringifyWithBigInts(document: unknown): string {
  return JSON.stringify(document, (_, value: unknown) => (typeof value === "bigint" ? rawJSON(String(value)) : value));
}
