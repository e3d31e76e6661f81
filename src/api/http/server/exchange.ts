/**
 * The state of one request: its target and headers, parsed once, and the values that its response needs. It is created for
 * every request on the hot path, so it allocates as little as possible.
 */

import type { Server } from "bun";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import type { Permit } from "../../../lib/async/work-permits.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { Account, Traffic } from "../../../services/auth/account.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import type { OwnershipGate } from "../../../services/streams/ownership-gate.ts";
import { READY_PATH } from "../../../wire/node-list.ts";
import { NO_QUERY, QueryParameters } from "../../../wire/query.ts";
import { checkStreamName, parseStreamName } from "../../../wire/stream-name.ts";
import type { RequestPermits } from "./request-permits.ts";
import { type Operation, operationOf } from "./request-stats.ts";

/** What the forwarding node reports about a forwarded request. */
export interface ForwardInfo {
  /** The `http://host:port` at which the client reached the cluster, or null if unknown. */
  readonly reachedAt: string | null;
  /** The `Exchange.basePath` on the forwarding node. */
  readonly basePath: string;
  readonly allowOrigin: string | null;
  /** The IP address of the client, or null if the forwarding node has not reported it. */
  readonly clientAddress: string | null;
}

/** Header names are lower case; repeated ones are joined by ", ". */
export type HeaderRecord = Readonly<Record<string, string | undefined>>;

/** Response headers by name. */
export type ResponseHeaders = Record<string, string>;

export interface Exchange {
  readonly request: Request;
  readonly server: Server<unknown> | null;
  readonly method: string;
  readonly headers: HeaderRecord;
  /** The path as sent, still percent-encoded, without `basePath`. */
  readonly rawPath: string;
  /** The prefix under which the protocol is mounted, such as `/pico`, or "" if there is none. */
  readonly basePath: string;
  /** Query as sent, without its question mark. */
  readonly rawQuery: string;
  /** The authority of the request URL, or null if it has none (HTTP/1.0 without `Host`). */
  readonly authority: string | null;
  /** Set if another node of the cluster forwarded the request; null if it came directly from a client. */
  forwarded: ForwardInfo | null;
  /** What the request's token allows. Null if auth is off, or if the route needs no token. */
  grant: Grant | null;
  /** Which of its token's limits on bytes the request counts against. */
  traffic: Traffic;
  /** The account in which the request counts as a connection. Null without a token, and once the request has ended. */
  openAccount: Account | null;
  /** True if the response has a streamed body, which ends the request when it ends. */
  isStreamMetered: boolean;
  /** The body, once fully read. Retained because the request may have to be routed again. */
  body: Uint8Array | null;
  /** True once reading the body has begun. Unless `body` has all of it, the request can then not be repeated. */
  isBodyUsed: boolean;
  /** True if a poll should end early (`live/brief-wait.ts`). */
  isWaitBrief: boolean;
  /** True if the request sends a job. Its body then waits for a full upload backlog, like that of an append. */
  isJobSend: boolean;
  /** Returns the body's memory to the budget for request bodies. Null if nothing is reserved. */
  releaseBody: (() => void) | null;
  /** Null if the node has ample memory. */
  readonly permits: RequestPermits | null;
  /** Null unless the request is doing costly work (`request-permits.ts`). */
  permit: Permit | null;
  /** Null unless the request has had to wait before its body is read (`unread-body.ts`). */
  unreadRoom: Disposable | null;
  /** Replaces the request's own body, once the start of that has been read to learn whether it is large. */
  probedBody: AsyncIterable<Uint8Array> | null;
  /** The `Access-Control-Allow-Origin` of the response, or null to send no CORS headers. */
  allowOrigin: string | null;
  /** True if a page of another origin may use the response without CORS, as in an `<img>`. */
  isEmbeddable: boolean;
  /** The stream or topic that the request is for, once that is known, and the id of the topic that had this name then. */
  name: string | null;
  topicId: number | null;
  /** The operation, refined as the request is parsed. Used for stats, and to recognize an append. */
  operation: Operation;
  /** The error that the request failed with, if any. Used only for stats. */
  error: unknown;
  /** The ownership check that the response must pass before it is sent. Null unless this node responds as the stream's owner. */
  gate: OwnershipGate | null;
}

export type ExchangeHandler = (exchange: Exchange) => MaybePromise<Response>;

export function methodNotAllowed({ method }: Exchange): PicoError {
  return new PicoError("method_not_allowed", `method ${method} is not supported here; the Allow header lists those that are`);
}

export function openExchange(request: Request, server: Server<unknown> | null, permits: RequestPermits | null = null): Exchange {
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
    grant: null,
    traffic: "other",
    openAccount: null,
    isStreamMetered: false,
    body: null,
    isBodyUsed: false,
    isWaitBrief: false,
    isJobSend: false,
    releaseBody: null,
    permits,
    permit: null,
    unreadRoom: null,
    probedBody: null,
    allowOrigin: null,
    isEmbeddable: false,
    name: null,
    topicId: null,
    operation: operationOf(request.method),
    error: undefined,
    gate: null,
  };
}

/** Returns whose share of the node's budgets the request uses. */
export function holderOf({ grant }: Pick<Exchange, "grant">): Account | null {
  return grant === null ? null : grant.account;
}

/** Releases the request body once the response is ready. */
export function dropBody(exchange: Exchange): void {
  exchange.body = null;
  exchange.releaseBody?.();
  exchange.releaseBody = null;
  releaseUnreadBody(exchange);
}

export function releaseUnreadBody(exchange: Exchange): void {
  exchange.unreadRoom?.[Symbol.dispose]();
  exchange.unreadRoom = null;
}

/** Returns a copy of the exchange with the prefix `basePath` removed from its path. An empty remainder becomes `/`. */
export function mountedAt(exchange: Exchange, basePath: string): Exchange {
  const rest = exchange.rawPath.slice(basePath.length);
  return { ...exchange, rawPath: rest === "" ? "/" : rest, basePath };
}

/** Returns the `http://host:port` at which the client reached this node or its TLS-terminating proxy, or null if unknown. */
export function reachedAt({ request, headers, authority }: Exchange): string | null {
  if (authority === null) return null;
  const [scheme] = /^https?(?=[\s,]|$)/i.exec(headers["x-forwarded-proto"] ?? "") ?? request.url.split(":", 1);
  return `${scheme?.toLowerCase()}://${authority}`;
}

/**
 * Returns the IP address of the client, or null if it has disconnected. `X-Forwarded-For` does not count,
 * because any client can send it.
 */
export function clientAddressOf({ forwarded, server, request }: Exchange): string | null {
  return forwarded === null ? (server?.requestIP(request)?.address ?? null) : forwarded.clientAddress;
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

/** Returns the absolute form of a stream name in the request, which is relative if the token has an automatic prefix. */
export function absoluteName({ grant }: Pick<Exchange, "grant">, name: string): string {
  if (grant === null || grant.namePrefix === null) return name;
  const resolved = grant.resolve(name);
  checkStreamName(resolved);
  return resolved;
}

/** Returns the name of the stream in the path as the client wrote it. `name` is its absolute form. */
export function requestedName({ grant, rawPath }: Exchange, name: string): string {
  return grant === null || grant.namePrefix === null ? name : parseStreamName(rawPath);
}

/** A probe does not wait for the start, and is not counted, because its 503 is not a failed request. */
export function isReadinessProbe({ rawPath }: Exchange): boolean {
  return rawPath === READY_PATH;
}

export function queryOf(exchange: Exchange): QueryParameters {
  return exchange.rawQuery === "" ? NO_QUERY : new QueryParameters(exchange.rawQuery);
}

/**
 * Returns the path and query, with characters that are invalid in a request line percent-encoded. The runtime leaves them
 * unescaped if `Host` is invalid. Only their low byte would be sent, which could be a line feed, and the next node would take a backslash for
 * a slash, and so see another route.
 */
export function targetOf({ rawPath, rawQuery }: Pick<Exchange, "rawPath" | "rawQuery">): string {
  const target = rawQuery === "" ? rawPath : `${rawPath}?${rawQuery}`;
  return target.replace(/[^\x21-\x5b\x5d-\x7e]+/g, (part) => encodeURIComponent(part.toWellFormed()));
}
