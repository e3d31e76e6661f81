/**
 * Routes a Pico request and dispatches it by method to `create.ts`, `append.ts`, `read.ts`, `live.ts` or `head-delete.ts`. Used
 * by the Pico listener, and by the admin listener under a path prefix.
 */
import { PicoError, unavailable } from "../../lib/errors.ts";
import type { MaybePromise } from "../../streams/stream-service.ts";
import { isCommittedRead, markCommitted } from "../http/committed-read.ts";
import { type Exchange, methodNotAllowed } from "../http/exchange.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import { IGNORED_BY_PICO, rejectMisspelledHeaders } from "../pipeline/misspellings.ts";
import type { PipelineProtocol } from "../pipeline/pipeline.ts";
import { isConfigRequest, notAConfigRequest, routeConfigRequest } from "../pipeline/stream-config.ts";
import { normalizeWriteHeaders } from "../pipeline/write-headers.ts";
import { PICO_HEADERS } from "../wire/header-names.ts";
import { parseStreamName, reservedSegmentOf } from "../wire/stream-name.ts";
import { appendToPico } from "./append.ts";
import type { PicoContext } from "./context.ts";
import { createInPico } from "./create.ts";
import { committedHeadOfPico, deleteFromPico, headOfPico } from "./head-delete.ts";
import { listPico } from "./list.ts";
import { readCommittedFromPico, readFromPico } from "./read.ts";
import { bodylessNotFound, picoError, picoOptions, picoResponse } from "./responses.ts";
import { rejectUnsupportedPath } from "./unsupported.ts";

/** `context` returns null while the node is not serving. */
export function picoProtocol(context: () => PicoContext | null, log: ProtocolContext["log"]): PipelineProtocol {
  return {
    handle: (exchange) => handle(context(), exchange),
    preflight: picoOptions,
    errorResponse: (exchange, error) => picoError(exchange, error, log),
    reroute: (exchange, error) => context()?.routing.reroute(exchange, error) ?? Promise.reject(error),
    forwardHeaders: () => context()?.forwardHeaders,
  };
}

function handle(context: PicoContext | null, exchange: Exchange): MaybePromise<Response> {
  if (context === null) throw unavailable("this node is starting or stopping");
  if (exchange.rawPath === "/") return handleRoot(context, exchange);
  if (isConfigRequest(exchange)) return routeConfigRequest(context, context.routing, exchange, picoResponse);
  const name = parseStreamName(exchange.rawPath);
  exchange.gate = context.gate ?? null;
  const committed = isCommittedRead(exchange) ? () => dispatchCommitted(context, exchange, name) : null;
  return context.routing.route(exchange, name, () => dispatch(context, exchange, name), committed);
}

function dispatch(context: PicoContext, exchange: Exchange, name: string): MaybePromise<Response> {
  const reserved = reservedSegmentOf(name);
  if (reserved !== null) checkReserved(exchange, reserved);
  if (exchange.method === "POST" || exchange.method === "PUT") {
    normalizeWriteHeaders(exchange, PICO_HEADERS.closed);
    rejectMisspelledHeaders(exchange.headers, IGNORED_BY_PICO);
  }
  switch (exchange.method) {
    case "POST":
      return appendToPico(context, exchange, name);
    case "GET":
      return readFromPico(context, exchange, name);
    case "HEAD":
      return headOfPico(context, exchange, name);
    case "PUT":
      return createInPico(context, exchange, name);
    case "DELETE":
      return deleteFromPico(context, exchange, name);
    default:
      throw methodNotAllowed(exchange);
  }
}

async function dispatchCommitted(context: PicoContext, exchange: Exchange, name: string): Promise<Response> {
  const reserved = reservedSegmentOf(name);
  if (reserved !== null) checkReserved(exchange, reserved);
  const read = exchange.method === "HEAD" ? committedHeadOfPico : readCommittedFromPico;
  return markCommitted(await read(context, exchange, name));
}

/** `/` is not a stream; reading it lists the streams. */
function handleRoot(context: PicoContext, exchange: Exchange): MaybePromise<Response> {
  switch (exchange.method) {
    case "GET":
    case "HEAD":
      return listPico(context, exchange);
    case "PUT":
    case "POST":
      throw new PicoError("bad_request", "/ is not a stream; put a stream name in the path", { what: "path" });
    case "DELETE":
      throw bodylessNotFound();
    default:
      throw methodNotAllowed(exchange);
  }
}

/** Allows reads under `/_sys`. Apart from `/_streams`, the other reserved paths belong to unsupported features. */
function checkReserved(exchange: Exchange, reserved: string): void {
  const isWrite = exchange.method === "PUT" || exchange.method === "POST" || exchange.method === "DELETE";
  if (reserved === "_sys") {
    if (isWrite) throw new PicoError("bad_request", "names under /_sys are reserved for the server", { what: "path" });
    return;
  }
  if (reserved === "_streams" && exchange.method === "PUT") {
    throw new PicoError("bad_request", "names under /_streams are reserved for the server", { what: "path" });
  }
  if (reserved === "_streams") throw notAConfigRequest();
  rejectUnsupportedPath(`/${reserved}`);
}
