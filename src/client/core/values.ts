/** Conversions of bytes and JSON values that both protocol clients use. */
import { utf8Encoder } from "../../lib/bytes.ts";
import { malformed } from "./stream-error.ts";

/** Bytes, or a string that is encoded as UTF-8. */
export type BytesInput = string | Uint8Array;

export function toBytes(input: BytesInput): Uint8Array<ArrayBuffer> {
  // Copy the bytes: `fetch` cannot send a view of shared memory, and the caller may modify the original afterwards.
  return typeof input === "string" ? utf8Encoder.encode(input) : new Uint8Array(input);
}

export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw malformed("the response is not valid JSON", error);
  }
}

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

export function readInteger(item: Readonly<Record<string, unknown>>, name: string): number {
  const value = item[name];
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return value;
  throw malformed(`${name} is not a non-negative integer below 2^53`);
}

/** Like `readInteger`, but returns null for a member that is null or absent. */
export function readOptionalInteger(item: Readonly<Record<string, unknown>>, name: string): number | null {
  return (item[name] ?? null) === null ? null : readInteger(item, name);
}
