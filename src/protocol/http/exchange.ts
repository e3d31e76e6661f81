/**
 * One request on its way to an answer: its target and headers, parsed once, and the headers that every
 * answer to it carries. Made for each request of the hot path, so it makes nothing it does not need.
 */
import type { Server } from "bun";
import { PicoError } from "../../lib/errors.ts";
import type { AnswerGate } from "../../streams/ownership-gate.ts";
import type { MaybePromise } from "../../streams/stream-service.ts";
import { NO_QUERY, QueryParameters } from "../wire/query.ts";
import { type Operation, operationOf } from "./request-stats.ts";

/** Of a request that was passed on. */
export interface ForwardMark {
  /** `http://host:port` as the client reached the cluster; null where it did not say. */
  readonly reachedAt: string | null;
  /** As of an exchange. */
  readonly basePath: string;
  readonly allowOrigin: string | null;
}

/** Header names are lower case; repeated ones are joined by ", ". */
export type HeaderRecord = Readonly<Record<string, string | undefined>>;

/** Headers of an answer, by lower-case name. */
export type Head = Record<string, string>;

export interface Exchange {
  readonly request: Request;
  readonly server: Server<unknown> | null;
  readonly method: string;
  readonly headers: HeaderRecord;
  /** Path as sent, escapes and all, without `basePath`. */
  readonly rawPath: string;
  /** What the path began with where the protocol is served below one, such as `/pico`; else "". */
  readonly basePath: string;
  /** Query as sent, without its question mark. */
  readonly rawQuery: string;
  /** Authority of the request's URL; null where it has none (HTTP/1.0 without `Host`). */
  readonly authority: string | null;
  /** Of a request that another node of the cluster passes on; null: a client's own. */
  forwarded: ForwardMark | null;
  /** The body, once it is read whole: what becomes of the request then may need it again. */
  body: Uint8Array | null;
  /** Gives back what the body takes of the bound of all bodies; null: it takes nothing. */
  releaseBody: (() => void) | null;
  /** `Access-Control-Allow-Origin` of the answer; null: no CORS headers. */
  allowOrigin: string | null;
  /** What is asked for, as far as it is known yet; for figures only. */
  operation: Operation;
  /** What the request was refused with, if it was; for figures only. */
  error: unknown;
  /** What its answer passes before it leaves, where this node answers as the stream's owner; else null. */
  gate: AnswerGate | null;
}

export type ExchangeHandler = (exchange: Exchange) => MaybePromise<Response>;

export function methodNotAllowed({ method }: Exchange): PicoError {
  return new PicoError("method_not_allowed", `method ${method} is not supported here; the Allow header lists those that are`);
}

export function openExchange(request: Request, server: Server<unknown> | null): Exchange {
  const { url } = request;
  const schemeEnd = url.indexOf("://");
  const isAbsolute = url.charCodeAt(0) !== 0x2f && schemeEnd >= 0;
  const pathStart = isAbsolute ? url.indexOf("/", schemeEnd + 3) : 0;
  const queryStart = url.indexOf("?", pathStart);
  return {
    request,
    server,
    method: request.method,
    headers: request.headers.toJSON(),
    rawPath: pathStart < 0 ? "/" : queryStart < 0 ? url.slice(pathStart) : url.slice(pathStart, queryStart),
    basePath: "",
    rawQuery: queryStart < 0 ? "" : url.slice(queryStart + 1),
    authority: isAbsolute && pathStart > 0 ? url.slice(schemeEnd + 3, pathStart) : null,
    forwarded: null,
    body: null,
    releaseBody: null,
    allowOrigin: null,
    operation: operationOf(request.method),
    error: undefined,
    gate: null,
  };
}

/** Lets go of the body: the request has its answer. */
export function dropBody(exchange: Exchange): void {
  exchange.body = null;
  exchange.releaseBody?.();
  exchange.releaseBody = null;
}

/** The exchange as seen from below `basePath`, with which its path begins: the rest of the path, `/` where there is none. */
export function mountedAt(exchange: Exchange, basePath: string): Exchange {
  const rest = exchange.rawPath.slice(basePath.length);
  return { ...exchange, rawPath: rest === "" ? "/" : rest, basePath };
}

/** The address that the client reached us by, `http://host:port`, or a proxy that ended its TLS; null where it did not say. */
export function reachedAt({ request, headers, authority }: Exchange): string | null {
  if (authority === null) return null;
  const [scheme] = /^https?(?=[\s,]|$)/i.exec(headers["x-forwarded-proto"] ?? "") ?? request.url.split(":", 1);
  return `${scheme?.toLowerCase()}://${authority}`;
}

/** Set by a forwarding node whose own client needs a length. */
export const NEEDS_LENGTH_HEADER = "pico-needs-length";

/**
 * True if the response should have a `Content-Length`. Proxies that speak HTTP/1.0 send `Connection: close`, and take a response
 * without a length for complete wherever the connection ends. The runtime does not reveal the HTTP version.
 */
export function needsContentLength({ headers }: Pick<Exchange, "headers">): boolean {
  return /\bclose\b/i.test(headers.connection ?? "") || headers[NEEDS_LENGTH_HEADER] !== undefined;
}

export function queryOf(exchange: Exchange): QueryParameters {
  return exchange.rawQuery === "" ? NO_QUERY : new QueryParameters(exchange.rawQuery);
}

/**
 * Path and query as sent, in characters that a request line takes: the runtime leaves others as they came where `Host` is none, and of those
 * only the low byte would go out, a line feed among them.
 */
export function targetOf({ rawPath, rawQuery }: Pick<Exchange, "rawPath" | "rawQuery">): string {
  const target = rawQuery === "" ? rawPath : `${rawPath}?${rawQuery}`;
  return target.replace(/[^\x21-\x7e]+/g, (part) => encodeURIComponent(part.toWellFormed()));
}
