/** Values of answer headers, checked: an answer that lacks one is not of the protocol. */
import { parseInstant } from "../../protocol/wire/rfc3339.ts";
import { malformed, type StreamError } from "../core/stream-error.ts";

const DIGITS = /^\d{1,16}$/;

/** A whole number; null where the header is absent. */
export function readNumber(headers: Headers, name: string): number | null {
  const text = headers.get(name);
  if (text === null) return null;
  const value = DIGITS.test(text) ? Number(text) : Number.NaN;
  if (Number.isSafeInteger(value)) return value;
  throw malformed(`header ${name} is ${JSON.stringify(text)}, which is no whole number below 2^53`);
}

/** A length of time of any u64, rounded where it is above 2^53; null where the header is absent. */
export function readSeconds(headers: Headers, name: string): number | null {
  const text = headers.get(name);
  if (text === null) return null;
  if (/^\d{1,20}$/.test(text)) return Number(text);
  throw malformed(`header ${name} is ${JSON.stringify(text)}, which is no whole number of seconds`);
}

export function requireNumber(headers: Headers, name: string): number {
  const value = readNumber(headers, name);
  if (value === null) throw malformed(`the answer has no header ${name}; is this the listener of another protocol?`);
  return value;
}

export function requireText(headers: Headers, name: string): string {
  const value = headers.get(name);
  if (value === null) throw malformed(`the answer has no header ${name}; is this the listener of another protocol?`);
  return value;
}

/** Of an answer to HEAD that is the head of a page: its facts are those of the page. */
export function pageForHead(): StreamError {
  return malformed(
    "a cache on the way asked for a page where the stream's state was asked for (HEAD, of which it made GET); in nginx, set proxy_cache_convert_head off and add $request_method to proxy_cache_key",
  );
}

export function readFlag(headers: Headers, name: string): boolean {
  return headers.get(name)?.toLowerCase() === "true";
}

/** Milliseconds since 1970; null where the header is absent. */
export function readInstant(headers: Headers, name: string): number | null {
  const text = headers.get(name);
  if (text === null) return null;
  const ms = parseInstant(text);
  if (ms === null) throw malformed(`header ${name} is ${JSON.stringify(text)}, which is no instant`);
  return ms;
}

/** A number of an error answer; undefined where it is absent or none, because an error is told in any case. */
export function tryNumber(headers: Headers, name: string): number | undefined {
  const text = headers.get(name);
  return text !== null && DIGITS.test(text) ? Number(text) : undefined;
}
