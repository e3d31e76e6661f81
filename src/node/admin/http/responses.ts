/** Builds the responses of the admin listener. Errors have the form `{"error": message}`. */

import type { Exchange, ResponseHeaders } from "../../../api/http/server/exchange.ts";
import { type Body, buildResponse } from "../../../api/http/server/response.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import { rejectionHeadersOf, toRejection } from "../../../wire/error-table.ts";

/** `JSON.rawJSON` is ES2026 and not yet in the type definitions. */
const { rawJSON } = JSON as JSON & { rawJSON(text: string): unknown };

const EXPOSED_HEADERS = "etag, content-type, location, retry-after, allow";

export function adminResponse(exchange: Exchange, status: number, body: Body, headers: ResponseHeaders): Response {
  return buildResponse(exchange, status, body, { "cache-control": "no-store", ...headers }, EXPOSED_HEADERS);
}

/** Writes bigints as JSON numbers with all their digits. */
export function jsonResponse(exchange: Exchange, status: number, body: unknown, headers: ResponseHeaders = {}): Response {
  const text = JSON.stringify(body, (_, value: unknown) => (typeof value === "bigint" ? rawJSON(String(value)) : value));
  return adminResponse(exchange, status, text, { "content-type": "application/json", ...headers });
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
