/** Reads the cells of an export in the forms that other programs give them in CSV and JSON. */
import { SECONDS_MIN, toEventTimeMs } from "../../../wire/event-time.ts";

const TIME_WITHOUT_ZONE = /^\d{4}-\d\d-\d\d[ T][\d:.]+$/;
const DIGITS = /^\d+(?:\.\d+)?$/;
/** DuckDB writes a blob as printable ASCII. It escapes every other byte, both quotes and the backslash, and nothing else. */
const BLOB_ESCAPE = /\\x(?:[0189A-F][0-9A-F]|22|27|5C|7F)/g;
const NOT_IN_BLOB = /[^ -~]|["'\\]/;

/** Like `toEventTimeMs`, but a time without a zone is in UTC. Some programs drop the zone of an export's times. */
export function toExportedTimeMs(value: unknown, invalid: (problem: string) => Error): number {
  if (value instanceof Date) return toEventTimeMs(value.getTime(), invalid, true);
  const number = typeof value === "string" && DIGITS.test(value) ? Number(value) : value;
  // A program may convert an export's times to seconds, but not to years or dates without separators.
  if (typeof number === "number") return toEventTimeMs(number, invalid, number < SECONDS_MIN);
  return toEventTimeMs(typeof value === "string" && TIME_WITHOUT_ZONE.test(value) ? `${value}Z` : value, invalid);
}

/** Returns null unless DuckDB writes a blob as this text. */
export function decodeBlobText(text: string): Uint8Array | null {
  if (NOT_IN_BLOB.test(text.replace(BLOB_ESCAPE, ""))) return null;
  const characters = text.replace(BLOB_ESCAPE, (escaped) => String.fromCharCode(Number.parseInt(escaped.slice(2), 16)));
  return new Uint8Array(Buffer.from(characters, "latin1"));
}

export function decodeBase64(text: string): Uint8Array | null {
  try {
    return Uint8Array.fromBase64(text);
  } catch {
    return null;
  }
}
