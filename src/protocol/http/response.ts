/** Building of answers: the headers that all of them carry, and those of errors and redirects. */
import { concatBytes } from "../../lib/bytes.ts";
import { KIB } from "../../lib/limits.ts";
import type { Exchange, Head } from "./exchange.ts";
import { takeRoom } from "./response-budget.ts";

/**
 * Cacheable is only what cannot change while its stream lives: a full page below the tail. A cache keeps it,
 * and asks each time whether it still holds, so that no page outlives its stream (FAULTS H5) or a trim.
 */
export const CACHEABLE = "public, max-age=0, must-revalidate";
export const NO_STORE = "no-store";
/** Event streams: a proxy that compresses would hold events back until its buffer is full (FAULTS H2, H3). */
export const EVENT_STREAM_CACHING = "no-cache, no-transform";

export type Body = string | Uint8Array<ArrayBuffer> | Blob | ReadableStream<Uint8Array> | null;

/** From this size on a body that several answers may share is a `Blob`: those are not copied for each answer. */
const SHARED_BODY_BYTES_MIN = 8 * KIB;

/**
 * An answer with the security headers, and CORS ones for a page of an allowed origin. Takes `head` over. Throws `unavailable`
 * for a large body while too much of other answers waits for slow clients.
 */
export function answer(exchange: Exchange, status: number, body: Body, head: Head, exposed: string): Response {
  head["x-content-type-options"] = "nosniff";
  head["cross-origin-resource-policy"] = "same-origin";
  if (exchange.allowOrigin !== null) addCorsHeaders(exchange, head, exposed);
  // Sent whole: only so does the runtime say the length, by which a proxy of HTTP/1.0 tells the answer from one that was cut.
  takeRoom(exchange, sizeOf(body));
  return new Response(body, { status, headers: head });
}

/** The body of a 200 to HEAD. For a null body the runtime would send `Content-Length: 0`, which claims that a GET returns nothing. */
export function bodyOfUnknownLength(): Body {
  return new ReadableStream({ pull: (controller) => controller.close() }, { highWaterMark: 0 });
}

/** Near enough for text; 0 for a stream, which has its own ways. */
function sizeOf(body: Body): number {
  if (body === null || body instanceof ReadableStream) return 0;
  return body instanceof Blob ? body.size : body.length;
}

/** Lets the page read the answer and `exposed`, its headers. */
export function addCorsHeaders(exchange: Exchange, head: Head, exposed: string): void {
  if (exchange.allowOrigin === null) return;
  head["access-control-allow-origin"] = exchange.allowOrigin;
  head["access-control-expose-headers"] = exposed;
  if (exchange.allowOrigin !== "*") head.vary = "Origin";
}

/** Bytes as a body of an answer. Shares memory where the platform's types allow it. */
export function bodyOf(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  return isUnshared(bytes) ? bytes : new Uint8Array(bytes);
}

/** Bytes one behind the other as a body that several answers may share. */
export function sharedBody(parts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> | Blob {
  let size = 0;
  for (const part of parts) size += part.length;
  if (size >= SHARED_BODY_BYTES_MIN) return new Blob(parts.map(bodyOf));
  const [only] = parts;
  return parts.length === 1 && only !== undefined ? bodyOf(only) : concatBytes(parts);
}

function isUnshared(bytes: Uint8Array): bytes is Uint8Array<ArrayBuffer> {
  return bytes.buffer instanceof ArrayBuffer;
}
