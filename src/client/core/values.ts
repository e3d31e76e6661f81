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
