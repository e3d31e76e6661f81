/** The headers of a response to OPTIONS, which browsers send before a request from another origin. */

import type { Exchange, ResponseHeaders } from "../server/exchange.ts";
import { allowedMethods } from "./table.ts";

/** `/` is not a stream, so it cannot be written to. */
const ROOT_METHODS = "GET, HEAD, OPTIONS";

/** Without it, a browser repeats the preflight every five seconds. Each request is still checked for its origin. */
const MAX_AGE_SECONDS = 600;

const HEADER_NAME = /^[!#$%&'*+.^_`|~0-9a-z-]+$/;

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
