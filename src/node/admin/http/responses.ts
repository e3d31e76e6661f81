/** Builds the responses of the admin listener. Errors have the form `{"error": message}`. */

import type { Exchange, ResponseHeaders } from "../../../api/http/server/exchange.ts";
import { type Body, buildResponse } from "../../../api/http/server/response.ts";
import { utf8Encoder } from "../../../lib/bytes.ts";
import { stringifyWithBigInts } from "../../../lib/encoding/exact-json.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { rejectionHeadersOf, toRejection } from "../../../wire/error-table.ts";

const EXPOSED_HEADERS = "etag, content-type, location, retry-after, allow";
/** A longer list is streamed, and so has no `Content-Length`. */
const SHORT_LIST_ITEMS_MAX = 1000;
const ITEMS_PER_CHUNK = 100;

export function adminResponse(exchange: Exchange, status: number, body: Body, headers: ResponseHeaders): Response {
  return buildResponse(exchange, status, body, { "cache-control": "no-store", ...headers }, EXPOSED_HEADERS);
}

export function jsonResponse(exchange: Exchange, status: number, body: unknown, headers: ResponseHeaders = {}): Response {
  return adminResponse(exchange, status, stringifyWithBigInts(body), { "content-type": "application/json", ...headers });
}

/**
 * Responds with `{"count": …, [name]: […]}`. It describes the items of a long list only as the client reads them, because all of them
 * together may take more memory than the node has left.
 */
export function listResponse<Item>(exchange: Exchange, name: string, items: readonly Item[], describe: (item: Item) => object): Response {
  if (items.length <= SHORT_LIST_ITEMS_MAX) return jsonResponse(exchange, 200, { count: items.length, [name]: items.map(describe) });
  let sentCount = 0;
  const body = new ReadableStream<Uint8Array>({
    start: (controller) => controller.enqueue(utf8Encoder.encode(`{"count":${items.length},${JSON.stringify(name)}:[`)),
    pull(controller) {
      const texts = items.slice(sentCount, sentCount + ITEMS_PER_CHUNK).map((item) => stringifyWithBigInts(describe(item)));
      const separator = sentCount === 0 ? "" : ",";
      sentCount += texts.length;
      const isLast = sentCount === items.length;
      controller.enqueue(utf8Encoder.encode(`${separator}${texts.join(",")}${isLast ? "]}" : ""}`));
      if (isLast) controller.close();
    },
  });
  return adminResponse(exchange, 200, body, { "content-type": "application/json" });
}

export function errorResponse(exchange: Exchange, status: number, message: string, headers: ResponseHeaders = {}): Response {
  return jsonResponse(exchange, status, { error: message }, headers);
}

/** Turns any thrown value into an error response. A 500 is logged with its cause. */
export function thrownErrorResponse(exchange: Exchange, error: unknown, log: Pick<Logger, "error">): Response {
  const rejection = toRejection(error);
  const { status, message } = rejection;
  if (status === 500) log.error("admin request failed", { path: exchange.rawPath, error });
  return errorResponse(exchange, status, message, rejectionHeadersOf(rejection));
}

export function methodNotAllowedResponse(exchange: Exchange, allowedMethods: readonly string[]): Response {
  return adminResponse(exchange, 405, null, { allow: [...allowedMethods, "OPTIONS"].join(", ") });
}

/** The response to a CORS preflight request. It is the same for every path. */
export function preflightResponse(exchange: Exchange): Response {
  return adminResponse(exchange, 204, null, {
    "access-control-allow-methods": "GET, PUT, POST, DELETE, OPTIONS",
    "access-control-allow-headers": "authorization, content-type, If-None-Match",
  });
}
