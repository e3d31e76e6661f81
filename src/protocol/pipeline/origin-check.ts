/** Applies a listener's origin policy to a request. */
import type { Exchange, HeaderRecord } from "../http/exchange.ts";
import type { ForwardHeaders } from "../http/forward-headers.ts";
import { checkOrigin, makeOriginPolicy, type OriginCheckResult, type OriginPolicy } from "../http/origin-policy.ts";
import type { ProtocolSettings } from "./context.ts";

/** The policy of the two stream listeners. */
export function originPolicyOf(settings: ProtocolSettings): OriginPolicy {
  const { pico, durableStreams, admin } = settings.advertisedUrls;
  return makeOriginPolicy({
    originFlag: "--cors-origin",
    corsOrigins: settings.corsOrigins,
    allowedHosts: settings.allowedHosts,
    advertisedUrls: [pico, durableStreams, admin].filter((url) => url !== null),
  });
}

/**
 * Checks the web page that sent the request, and records in the exchange which origin may read the response. A forwarded request
 * was already checked by the node that received it.
 */
export function checkRequestOrigin(policy: OriginPolicy, exchange: Exchange, marks: ForwardHeaders | undefined): OriginCheckResult {
  exchange.forwarded = marks?.read(exchange.headers) ?? null;
  if (exchange.forwarded !== null) {
    exchange.allowOrigin = exchange.forwarded.allowOrigin;
    return { isAllowed: true, allowOrigin: exchange.allowOrigin };
  }
  const origin = exchange.headers.origin;
  const fetchSite = exchange.headers["sec-fetch-site"];
  const isUnmarkedBrowser = isFromUnmarkedBrowser(exchange.headers);
  const result = checkOrigin(policy, { origin, fetchSite, isUnmarkedBrowser, authority: exchange.authority });
  if (result.isAllowed) exchange.allowOrigin = result.allowOrigin;
  return result;
}

/**
 * Browsers send `Accept-Language` with every request; a page can change it but not remove it. Node's `fetch` sends it too, but with
 * `Sec-Fetch-Mode`, which a page cannot add and a browser does not send to a plain HTTP host name.
 */
function isFromUnmarkedBrowser(headers: HeaderRecord): boolean {
  return headers["accept-language"] !== undefined && headers["sec-fetch-mode"] === undefined;
}
