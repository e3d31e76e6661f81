/** Applies a listener's origin policy to a request. */

import { TOKEN_PARAMETER } from "../access/request-authenticator.ts";
import { type Exchange, type HeaderRecord, queryOf } from "../server/exchange.ts";
import type { ForwardHeaders } from "../server/forward-headers.ts";
import { checkOrigin, isEmbeddingAllowed, makeOriginPolicy, type OriginCheckResult, type OriginPolicy } from "../server/origin-policy.ts";
import type { ProtocolContext } from "./context.ts";

/** The policy of the two stream listeners. */
export function originPolicyOf({ settings, access }: ProtocolContext): OriginPolicy {
  const { pico, durableStreams, admin } = settings.advertisedUrls;
  const policy = makeOriginPolicy({
    originFlag: "--cors-origin",
    corsOrigins: settings.corsOrigins,
    allowedHosts: settings.allowedHosts,
    advertisedUrls: [pico, durableStreams, admin].filter((url) => url !== null),
  });
  return { ...policy, embedding: { isAuthRequired: access !== "auth_off" } };
}

/**
 * Checks the web page that sent the request, and records in the exchange which origin may read the response. A forwarded request
 * was already checked by the node that received it.
 */
export function checkRequestOrigin(policy: OriginPolicy, exchange: Exchange, marks: ForwardHeaders | undefined): OriginCheckResult {
  exchange.forwarded = marks?.read(exchange.headers) ?? null;
  exchange.isEmbeddable = isEmbeddable(policy, exchange);
  if (exchange.forwarded !== null) {
    exchange.allowOrigin = exchange.forwarded.allowOrigin;
    return { isAllowed: true, allowOrigin: exchange.allowOrigin };
  }
  const origin = exchange.headers.origin;
  const fetchSite = exchange.headers["sec-fetch-site"];
  const isUnmarkedBrowser = isFromUnmarkedBrowser(exchange.headers);
  const result = checkOrigin(policy, {
    origin,
    fetchSite,
    isUnmarkedBrowser,
    authority: exchange.authority,
    isEmbeddable: exchange.isEmbeddable,
  });
  if (result.isAllowed) exchange.allowOrigin = result.allowOrigin;
  return result;
}

/** A forwarded request keeps its query and `Referer`, so the owner decides as the first node did, unless that was its admin listener. */
function isEmbeddable(policy: OriginPolicy, exchange: Exchange): boolean {
  const { method, headers, rawQuery, forwarded } = exchange;
  if ((method !== "GET" && method !== "HEAD") || headers.origin !== undefined || (forwarded?.basePath ?? "") !== "") return false;
  // With an `Authorization` header, the token in the query is not verified.
  const hasToken = !headers.authorization && rawQuery.includes(TOKEN_PARAMETER) && queryOf(exchange).get(TOKEN_PARAMETER) !== undefined;
  return isEmbeddingAllowed(policy, headers.referer, hasToken);
}

/**
 * Browsers send `Accept-Language` with every request; a page can change it but not remove it. Node's `fetch` sends it too, but with
 * `Sec-Fetch-Mode`, which a page cannot add and a browser does not send to a plain HTTP host name.
 */
function isFromUnmarkedBrowser(headers: HeaderRecord): boolean {
  return headers["accept-language"] !== undefined && headers["sec-fetch-mode"] === undefined;
}
