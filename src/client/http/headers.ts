/** Parses and validates response headers. A missing or invalid value is a protocol violation. */
import { parseTimestamp } from "../../wire/rfc3339.ts";
import { malformed, StreamError } from "../core/errors/stream-error.ts";

const DIGITS = /^\d{1,16}$/;

/** Reads a non-negative integer. Returns null if the header is absent. */
export function readNumber(headers: Headers, name: string): number | null {
  const text = headers.get(name);
  if (text === null) return null;
  const value = DIGITS.test(text) ? Number(text) : Number.NaN;
  if (Number.isSafeInteger(value)) return value;
  throw malformed(`invalid header ${name} ${JSON.stringify(text)}: expected an integer below 2^53`);
}

/** Reads a duration, which may be any u64 and is rounded above 2^53. Returns null if the header is absent. */
export function readSeconds(headers: Headers, name: string): number | null {
  const text = headers.get(name);
  if (text === null) return null;
  if (/^\d{1,20}$/.test(text)) return Number(text);
  throw malformed(`invalid header ${name} ${JSON.stringify(text)}: expected a whole number of seconds`);
}

export function requireNumber(headers: Headers, name: string): number {
  const value = readNumber(headers, name);
  if (value === null) throw missingHeaderError(headers, name);
  return value;
}

export function requireText(headers: Headers, name: string): string {
  const value = headers.get(name);
  if (value === null) throw missingHeaderError(headers, name);
  return value;
}

/** A response for a whole topic has its protocol's topic version in place of a stream's positions. */
function missingHeaderError(headers: Headers, name: string): StreamError {
  if (headers.has(name.replace(/-.*/, "-topic-version"))) return topicError();
  return malformed(`the response has no ${name} header; is this the listener of another protocol?`);
}

/** The error for a stream handle whose name is that of a topic. */
export function topicError(): StreamError {
  return new StreamError("unsupported", "the name belongs to a topic, not a stream; use PicoClient.topic()", { facts: { isTopic: true } });
}

/** The error for a HEAD response that has the headers of a page instead of the stream's state. */
export function convertedHeadError(): StreamError {
  return malformed(
    "a cache converted HEAD to GET and returned a page instead of the stream's state; in nginx, set proxy_cache_convert_head off and add $request_method to proxy_cache_key",
  );
}

export function readFlag(headers: Headers, name: string): boolean {
  return headers.get(name)?.toLowerCase() === "true";
}

/** Reads a timestamp as milliseconds since 1970. Returns null if the header is absent. */
export function readInstant(headers: Headers, name: string): number | null {
  const text = headers.get(name);
  if (text === null) return null;
  const ms = parseTimestamp(text);
  if (ms === null) throw malformed(`invalid header ${name} ${JSON.stringify(text)}: expected an RFC 3339 timestamp`);
  return ms;
}

/** Reads a number from an error response. Returns undefined if it is absent or invalid, so that the original error is still reported. */
export function tryNumber(headers: Headers, name: string): number | undefined {
  const text = headers.get(name);
  return text !== null && DIGITS.test(text) ? Number(text) : undefined;
}
