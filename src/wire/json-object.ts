/** Reads the JSON objects in the bodies of requests. */

import { decodeUtf8 } from "../lib/bytes.ts";
import { isObject, type JsonObject, tryParseJson } from "../lib/encoding/json-value.ts";
import { invalidBody, PicoError } from "../lib/errors.ts";
import { KIB } from "../lib/units.ts";
import { checkJsonLimits } from "./bounded-json.ts";
import { quoteInput } from "./quote-input.ts";

/** The limit of a route that declares none. */
export const BODY_BYTES_MAX = 16 * KIB;

/** Throws `bad_request`, showing `example`. The content type is ignored, so that `curl -d` works. */
export function parseObject(body: Uint8Array, example: string, bytesMax?: number): JsonObject {
  return parseObjectText(decodeBody(body, example, bytesMax), example);
}

/** The first half of `parseObject`. */
export function decodeBody(body: Uint8Array, example: string, bytesMax = BODY_BYTES_MAX): string {
  if (body.length > bytesMax) {
    throw new PicoError("payload_too_large", `the body has ${body.length} bytes, the limit is ${bytesMax}`, {
      limit: bytesMax,
    });
  }
  const text = decodeUtf8(body);
  if (text === null) throw invalidBody(`the body is not UTF-8; send JSON such as ${example}`);
  return text;
}

/** The second half of `parseObject`. */
export function parseObjectText(text: string, example: string): JsonObject {
  checkJsonLimits(text, "the body");
  const value = tryParseJson(text);
  if (isObject(value)) return value;
  throw invalidBody(`the body must be a JSON object such as ${example}; it is ${quoteInput(text)}`);
}

export function isWholeNumber(value: unknown, min = 0, max = Number.MAX_SAFE_INTEGER): value is number {
  return typeof value === "number" && Number.isSafeInteger(value) && value >= min && value <= max;
}

/** True for a string of 1 to `bytesMax` bytes without control characters. */
export function isText(value: unknown, bytesMax: number): value is string {
  return typeof value === "string" && value !== "" && Buffer.byteLength(value) <= bytesMax && !/[\p{Cc}\p{Cs}]/u.test(value);
}

export function invalidMember(member: string, expected: string, value: unknown): PicoError {
  return new PicoError("bad_request", `${member} must be ${expected}; it is ${describe(value)}`, { what: member });
}

function describe(value: unknown): string {
  if (typeof value === "string") return `the string ${quoteInput(value)}`;
  if (value === undefined) return "missing";
  if (Array.isArray(value) && value.length > 1) return `a list of ${value.length} items`;
  if (Array.isArray(value)) return value.length === 0 ? "an empty list" : "a list";
  return typeof value === "object" && value !== null ? "an object" : String(value);
}
