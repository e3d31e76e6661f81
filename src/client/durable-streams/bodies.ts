/** Builds and checks the Durable Streams request bodies of JSON streams. */

import { CLOSE_BRACKET, COMMA, OPEN_BRACKET } from "../../lib/encoding/ascii.ts";
import { mimeOf } from "../../lib/encoding/mime.ts";
import { StreamError } from "../core/errors/stream-error.ts";

/** Joins JSON texts into an array. The server stores each element as a record (Durable Streams protocol, section 9.1). */
export function joinJson(texts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> {
  const size = texts.reduce((sum, bytes) => sum + bytes.length + 1, 1);
  const array = new Uint8Array(size);
  let at = 0;
  for (const bytes of texts) {
    array[at] = at === 0 ? OPEN_BRACKET : COMMA;
    array.set(bytes, at + 1);
    at += bytes.length + 1;
  }
  array[at] = CLOSE_BRACKET;
  return array;
}

/**
 * Throws `bad_request` for a body that a stream of `application/json` would reject, because that rejection would fail a producer.
 * Servers differ in what they accept for `+json` types, so those are left to them. `contentType` is null if it is not known yet.
 */
export function checkMessage(body: Uint8Array, contentType: string | null): Uint8Array {
  if (contentType === null || mimeOf(contentType) !== "application/json") return body;
  let value: unknown;
  try {
    value = JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(body));
  } catch (error) {
    throw new StreamError("bad_request", "the message is not valid JSON; pass JSON text, or use jsonProducer()", { cause: error });
  }
  if (!Array.isArray(value) || value.length > 0) return body;
  throw new StreamError("bad_request", "the message is an empty array, which holds no record; to store one, pass [[]]");
}
