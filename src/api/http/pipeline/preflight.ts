/** The headers of a response to OPTIONS, which browsers send before a request from another origin. */

import { CONFIG_METHODS, isConfigPath } from "../paths/config-path.ts";
import { groupMethods, isGroupsPath } from "../paths/groups-path.ts";
import { isLayoutPath, LAYOUT_METHODS } from "../paths/layout-path.ts";
import { isPayloadsPath, payloadMethods } from "../paths/payloads-path.ts";
import { SIGN_METHODS, SIGN_PATH } from "../paths/sign-path.ts";
import type { Exchange, ResponseHeaders } from "../server/exchange.ts";
import { splitSubscriptionsPath, subscriptionMethods } from "./subscriptions-path.ts";

const STREAM_METHODS = "GET, PUT, POST, DELETE, HEAD, OPTIONS";
/** `/` is not a stream, so it cannot be written to. */
const ROOT_METHODS = "GET, HEAD, OPTIONS";

/** Without it, a browser repeats the preflight every five seconds. Each request is still checked for its origin. */
const MAX_AGE_SECONDS = 600;

const HEADER_NAME = /^[!#$%&'*+.^_`|~0-9a-z-]+$/;

export function allowedMethods({ rawPath }: Exchange): string {
  if (isGroupsPath(rawPath)) return groupMethods(rawPath);
  const subscriptionsPath = splitSubscriptionsPath(rawPath);
  if (subscriptionsPath !== null) return subscriptionMethods(subscriptionsPath);
  if (isPayloadsPath(rawPath)) return payloadMethods(rawPath);
  if (rawPath === SIGN_PATH) return SIGN_METHODS;
  if (isLayoutPath(rawPath)) return LAYOUT_METHODS;
  return isConfigPath(rawPath) ? CONFIG_METHODS : STREAM_METHODS;
}

/** Allows the protocol's own headers, and any others that an allowed page asks for, such as those that tracing libraries add. */
export function preflightHeaders(exchange: Exchange, protocolHeaders: string, exposedHeaders: string): ResponseHeaders {
  const known = protocolHeaders.toLowerCase().split(", ");
  const requested = exchange.allowOrigin === null ? "" : (exchange.headers["access-control-request-headers"] ?? "");
  const others = requested
    .split(",")
    .map((name) => name.trim().toLowerCase())
    .filter((name) => HEADER_NAME.test(name) && !known.includes(name));
  return {
    allow: exchange.rawPath === "/" ? ROOT_METHODS : allowedMethods(exchange),
    "cache-control": "no-store",
    "access-control-allow-methods": allowedMethods(exchange),
    "access-control-allow-headers": [protocolHeaders, ...others].join(", "),
    "access-control-expose-headers": exposedHeaders,
    "access-control-max-age": String(MAX_AGE_SECONDS),
  };
}
