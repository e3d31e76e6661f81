/** Builds HTTP responses: their bodies, and the security and CORS headers that all of them share. */

import type { Steps } from "../../../lib/async/work-queue.ts";
import type { BufferPool, Loan } from "../../../lib/buffer-pool.ts";
import { concatBytes } from "../../../lib/bytes.ts";
import { KIB } from "../../../lib/units.ts";
import type { Exchange, ResponseHeaders } from "./exchange.ts";
import { meterBody } from "./metering.ts";
import { reserveUntilSent } from "./response-budget.ts";
import { compressPage } from "./response-compression.ts";

/**
 * Only a full page below the tail is cacheable, because it cannot change while its stream exists. Caches must revalidate it on
 * every use, so that it is not served after a delete or a trim.
 */
export const CACHEABLE = "public, max-age=0, must-revalidate";
export const NO_STORE = "no-store";
/** For event streams. Without `no-transform`, a compressing proxy would hold back events until its buffer is full. */
export const EVENT_STREAM_CACHING = "no-cache, no-transform";

const SECURITY_HEADERS = { "x-content-type-options": "nosniff", "cross-origin-resource-policy": "same-origin" } as const;

export type Body = string | Uint8Array<ArrayBuffer> | Blob | ReadableStream<Uint8Array> | null;

/** A shared body of at least this size becomes a `Blob`, which the runtime does not copy for each response. */
const SHARED_BODY_BYTES_MIN = 8 * KIB;

/**
 * Builds a response with the security headers, and with CORS headers for an allowed origin. Modifies `head`. Throws
 * `unavailable` for a large body if the response budget is exhausted.
 */
export function buildResponse(exchange: Exchange, status: number, body: Body, head: ResponseHeaders, exposed: string): Response {
  Object.assign(head, SECURITY_HEADERS);
  if (exchange.isEmbeddable) head["cross-origin-resource-policy"] = "cross-origin";
  if (exchange.allowOrigin !== null) addCorsHeaders(exchange, head, exposed);
  if (exchange.grant !== null) keepPrivate(head);
  if (status === 401) head["www-authenticate"] = "Bearer";
  // The runtime sets `Content-Length` only for a non-streamed body, and an HTTP/1.0 proxy needs it to detect truncation.
  const sizeBytes = sizeOf(body);
  reserveUntilSent(exchange, sizeBytes);
  const metered = status < 300 ? meterBody(exchange, body, sizeBytes) : body;
  const isPage = metered !== null && status === 200 && exchange.method === "GET" && exchange.name !== null;
  return new Response(isPage ? compressPage(exchange, metered, sizeBytes, head) : metered, { status, headers: head });
}

/** The runtime copies these several times faster than it converts a record. Never modified. */
const ACK_HEADERS = new Headers({ "cache-control": NO_STORE, ...SECURITY_HEADERS });

/** Like `buildResponse`, for the most frequent response: a success without a body, never cached. The caller adds its own headers. */
export function buildAck(exchange: Exchange, status: 200 | 204, exposed: string): Response {
  if (exchange.allowOrigin === null) return new Response(null, { status, headers: ACK_HEADERS });
  return buildResponse(exchange, status, null, { "cache-control": NO_STORE }, exposed);
}

/** Builds the redirect to another node, which is never cached. */
export function buildRedirect(exchange: Exchange, location: string, exposed: string): Response {
  const head: ResponseHeaders = { location, "cache-control": NO_STORE };
  addCorsHeaders(exchange, head, exposed);
  // By default, curl follows no redirect and exits with 0, so an empty response would look like a successful append.
  const isCurl = exchange.method !== "HEAD" && exchange.headers["user-agent"]?.startsWith("curl/") === true;
  const notice = "nothing was read or changed, because another node serves this request; run curl with -L to follow the redirect\n";
  return new Response(isCurl ? notice : null, { status: 307, headers: head });
}

/** A shared cache must not store what only some tokens may read. */
function keepPrivate(head: ResponseHeaders): void {
  const caching = head["cache-control"];
  if (caching !== undefined && caching !== NO_STORE) head["cache-control"] = `private, ${caching.replace(/^(public|private), /, "")}`;
}

/** Approximate for a string. Returns 0 for a stream, which does its own accounting. */
function sizeOf(body: Body): number {
  if (body === null || body instanceof ReadableStream) return 0;
  return body instanceof Blob ? body.size : body.length;
}

/** Allows the requesting page to read the response and the headers listed in `exposed`. */
function addCorsHeaders(exchange: Exchange, head: ResponseHeaders, exposed: string): void {
  if (exchange.allowOrigin === null) return;
  head["access-control-allow-origin"] = exchange.allowOrigin;
  head["access-control-expose-headers"] = exposed;
  if (exchange.allowOrigin !== "*") head.vary = "Origin";
}

/** Converts bytes to a response body. Copies only if they are backed by a `SharedArrayBuffer`. */
export function bodyOf(bytes: Uint8Array): Uint8Array<ArrayBuffer> {
  return isUnshared(bytes) ? bytes : new Uint8Array(bytes);
}

/** Copies the parts into a body that several responses can share. It does not refer to their memory, which may be pooled. */
export function sharedBody(parts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> | Blob {
  let size = 0;
  for (const part of parts) size += part.length;
  // A `Blob` is slow to build from many small parts.
  if (size >= SHARED_BODY_BYTES_MIN)
    return new Blob(size < parts.length * SHARED_BODY_BYTES_MIN ? [concatBytes(parts)] : parts.map(bodyOf));
  return concatBytes(parts);
}

/** Like `sharedBody`, for an encoder that can write its parts to pooled memory. */
export function* encodeSharedBody(buffers: BufferPool, encode: (loan: Loan) => Steps<readonly Uint8Array[]>): Steps<Body> {
  const loan = buffers.openLoan();
  const body = sharedBody(yield* encode(loan));
  loan.release();
  return body;
}

function isUnshared(bytes: Uint8Array): bytes is Uint8Array<ArrayBuffer> {
  return bytes.buffer instanceof ArrayBuffer;
}
