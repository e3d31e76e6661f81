/** Conversions to and from the Postgres text format. */
import { assert } from "../../../lib/assert.ts";
import { PicoError } from "../../../lib/errors.ts";

/** Parses an integer column. Throws `corrupt` above 2^53. */
export function toNumber(text: string): number {
  const number = Number(text);
  if (!Number.isSafeInteger(number)) {
    throw new PicoError("corrupt", `the database contains the number ${text}, which exceeds 2^53`, { where: "postgres" });
  }
  return number;
}

/** Checks an integer before it is bound as a parameter. */
export function integer(value: number): number {
  assert(Number.isSafeInteger(value), `${value} is a safe integer`);
  return value;
}

/** Parses a `bytea` in hex format (`\x00ff`) into a newly allocated array. */
export function parseBytea(text: string): Uint8Array {
  return Uint8Array.fromHex(text.slice(2));
}

export function formatBytea(bytes: Uint8Array): string {
  return `\\x${bytes.toHex()}`;
}

/** Formats a one-dimensional array literal. The query must cast it to its type. */
export function arrayLiteral(values: readonly (string | number | Uint8Array | null)[]): string {
  return `{${values.map(elementText).join(",")}}`;
}

function elementText(value: string | number | Uint8Array | null): string {
  if (value === null) return "NULL";
  if (typeof value === "number") return String(integer(value));
  // Backslashes are doubled inside an array literal.
  if (typeof value === "string") return `"${value.replace(/["\\]/g, "\\$&")}"`;
  return `"\\\\x${value.toHex()}"`;
}
