/** Conversions of bytes and JSON values that both protocol clients use. */
import { utf8Encoder } from "../../lib/bytes.ts";
import { malformed } from "./stream-error.ts";

/** Text stands for its UTF-8. */
export type BytesInput = string | Uint8Array;

export function toBytes(input: BytesInput): Uint8Array<ArrayBuffer> {
  // A view of shared memory cannot be sent, and one that its owner goes on writing to must not be.
  return typeof input === "string" ? utf8Encoder.encode(input) : new Uint8Array(input);
}

export function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    throw malformed("the answer is no JSON", error);
  }
}

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
