/**
 * Parses and encodes stream names. A name is the request path, percent-decoded exactly once. That one value is routed,
 * authorised, stored and logged, so that all parts of the server refer to the same stream.
 */

import { STREAM_NAME_BYTES_MAX } from "../domain/limits.ts";
import { decodeUtf8, utf8Encoder } from "../lib/bytes.ts";
import { PicoError } from "../lib/errors.ts";
import { quoteInput } from "./quote-input.ts";

/** First path segments that are reserved for the server, including everything under them. */
const RESERVED_SEGMENTS = ["_sys", "_schemas", "_streams", "_groups"] as const;

/** An ordinary stream, unlike the names under it, because schema registries keep their state in the Kafka topic `_schemas`. */
const SCHEMA_REGISTRY_STREAM = "/_schemas";

export type ReservedSegment = (typeof RESERVED_SEGMENTS)[number];

/** The paths of Durable Streams subscriptions. The protocol puts them under `{root}/__ds`, and any prefix may be the root. */
export const SUBSCRIPTIONS_PATH = /^(.*?)\/__ds\/(?:(jwks\.json)|subscriptions(?:\/([^/]*)(?:\/([^/]*)(?:\/(.*))?)?)?)$/s;

const SLASH = 0x2f;
const DOT = 0x2e;

/**
 * Returns the stream name for a raw request path without its query. Paths are not normalized: `/a`, `/a/` and `/a//b` are three
 * names.
 *
 * Throws `bad_request` for a malformed escape, invalid UTF-8, a control character, more than `STREAM_NAME_BYTES_MAX` bytes, or
 * a `.` or `..` segment. URL parsers remove those segments, so no client could address such a name.
 */
export function parseStreamName(rawPath: string): string {
  if (isPlainName(rawPath)) return rawPath;
  if (!rawPath.startsWith("/")) throw invalidName(rawPath, "does not begin with a slash");
  if (rawPath.includes("#")) throw invalidName(rawPath, "contains a #; write it as %23");
  let name: string;
  try {
    name = decodeURIComponent(rawPath);
  } catch {
    throw invalidName(rawPath, "has a malformed percent escape, or one that is not UTF-8");
  }
  checkStreamName(name);
  return name;
}

/**
 * The name that a header refers to: a path, or a URL as `Location` returns it. Header values arrive as one character per byte.
 * curl sends a name in UTF-8 and `fetch` in Latin-1, so bytes that are valid UTF-8 are read as such. Throws as `parseStreamName`.
 */
export function parseStreamReference(headerValue: string): string {
  const text = decodeUtf8(Uint8Array.from(headerValue, (character) => character.charCodeAt(0))) ?? headerValue;
  return parseStreamName(text.replace(/^https?:\/\/[^/]+/i, ""));
}

/** Validates a name that is already decoded. Throws `bad_request` if it is invalid. */
export function checkStreamName(name: string): void {
  const size = utf8Encoder.encode(name).length;
  if (size > STREAM_NAME_BYTES_MAX) {
    throw invalidName(name, `has ${size} bytes, the limit is ${STREAM_NAME_BYTES_MAX}`);
  }
  if (!name.startsWith("/")) throw invalidName(name, "does not begin with a slash");
  for (let i = 0; i < name.length; i++) {
    const code = name.charCodeAt(i);
    if (code < 0x20 || (code >= 0x7f && code < 0xa0)) {
      throw invalidName(name, `contains the control character U+${code.toString(16).padStart(4, "0").toUpperCase()}`);
    }
  }
  if (!name.isWellFormed()) throw invalidName(name, "is not valid Unicode");
  if (name.includes("/.") && name.split("/").some((segment) => segment === "." || segment === "..")) {
    throw invalidName(name, "has a . or .. segment");
  }
}

/** Returns the reserved segment that the name begins with, or null. `/_sysx` is not reserved. */
export function reservedSegmentOf(name: string): ReservedSegment | null {
  if (name.charCodeAt(1) !== 0x5f || name === SCHEMA_REGISTRY_STREAM) return null;
  const end = name.indexOf("/", 1);
  const first = end < 0 ? name.slice(1) : name.slice(1, end);
  return RESERVED_SEGMENTS.find((segment) => segment === first) ?? null;
}

/**
 * Returns the request path of a name, with each segment percent-encoded; the inverse of `parseStreamName`. A second leading
 * slash is encoded too, because `//a/b` in a `Location` header would refer to the host `a`.
 */
export function encodeStreamPath(name: string): string {
  const path = name.split("/").map(encodeURIComponent).join("/");
  return path.startsWith("//") ? `/%2F${path.slice(2)}` : path;
}

/** True if the path needs no decoding or further checks: printable ASCII, no escapes, and no segment that starts with a dot. */
function isPlainName(rawPath: string): boolean {
  const { length } = rawPath;
  if (length === 0 || length > STREAM_NAME_BYTES_MAX || rawPath.charCodeAt(0) !== SLASH) return false;
  let previous = 0;
  for (let i = 0; i < length; i++) {
    const code = rawPath.charCodeAt(i);
    // Spaces, control characters, `#`, `%` and non-ASCII characters take the slow path.
    if (code <= 0x20 || code >= 0x7f || code === 0x23 || code === 0x25) return false;
    if (code === DOT && previous === SLASH) return false;
    previous = code;
  }
  return true;
}

function invalidName(name: string, problem: string): PicoError {
  return new PicoError("bad_request", `stream name ${quoteInput(name)} ${problem}`, { what: "path" });
}
