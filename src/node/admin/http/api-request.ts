/** Hands a request of the admin listener to the Elysia app of the admin API. */

import type { Exchange } from "../../../api/http/server/exchange.ts";
import { assert } from "../../../lib/assert.ts";
import type { Grant } from "../../../services/auth/grant.ts";

/** Paths whose parameter is the whole rest of the path, slashes included. */
const REST_PARAMETER_PATH = /^(\/admin\/(?:streams|nodes|tokens)\/)(.+)$/s;

const exchanges = new WeakMap<Request, Exchange>();

/**
 * Returns the request that Elysia routes. It differs from the client's request in four ways:
 *
 * - The host is fixed. Elysia looks for the path at a fixed position in the URL, so it would return 404 if the `Host`
 *   header is short (`db`) or missing (HTTP/1.0).
 * - A parameter that spans the rest of the path is percent-encoded once more. Elysia then matches it as one segment,
 *   and the handler receives it exactly as the client sent it.
 * - `HEAD` becomes `GET`. Bun drops the response body and keeps its length.
 * - It has no body. `jsonBody` reads the body from the exchange, which enforces the size limits.
 */
export function toApiRequest(exchange: Exchange): Request {
  const path = exchange.rawPath.replace(REST_PARAMETER_PATH, (_, prefix: string, rest: string) => prefix + encodeURIComponent(rest));
  const url = new URL("http://localhost");
  url.pathname = path;
  url.search = exchange.rawQuery;
  // The URL parser resolves `..` segments, which Bun leaves in the path of a request without `Host`. Such a request must not
  // reach another route than the path that the listener checked, so it gets a path that has no route.
  if (url.pathname !== path) url.pathname = "/";
  const method = exchange.method === "HEAD" ? "GET" : exchange.method;
  const request = new Request(url.href, { method, headers: exchange.request.headers });
  exchanges.set(request, exchange);
  return request;
}

/** Returns what the request's token allows, or null if auth is off. */
export function grantOf(request: Request): Grant | null {
  return exchangeOf(request).grant;
}

/** Returns the exchange that `toApiRequest` made the request from. */
export function exchangeOf(request: Request): Exchange {
  const exchange = exchanges.get(request);
  assert(exchange !== undefined, "an admin API request must be created by toApiRequest");
  return exchange;
}
