/**
 * The Pico protocol over one request: order of decisions (Pico 1.1) and dispatch by method. What a verb does
 * is in `create.ts`, `append.ts`, `read.ts`, `live.ts` and `head-delete.ts`. Served by
 * the protocol's own listener, and below a path of the admin listener.
 */
import { PicoError, unavailable } from "../../lib/errors.ts";
import type { MaybePromise } from "../../streams/stream-service.ts";
import { asksForCommitted, markCommitted } from "../http/committed-read.ts";
import { type Exchange, methodNotAllowed } from "../http/exchange.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import { IGNORED_BY_PICO, rejectMisspelledHeaders } from "../pipeline/misspellings.ts";
import type { PipelineProtocol } from "../pipeline/pipeline.ts";
import { normalizeWriteHeaders } from "../pipeline/write-headers.ts";
import { PICO_HEADERS } from "../wire/header-names.ts";
import { parseStreamName, reservedSegmentOf } from "../wire/stream-name.ts";
import { appendToPico } from "./append.ts";
import type { PicoContext } from "./context.ts";
import { createInPico } from "./create.ts";
import { committedHeadOfPico, deleteFromPico, headOfPico } from "./head-delete.ts";
import { listPico } from "./list.ts";
import { readCommittedFromPico, readFromPico } from "./read.ts";
import { bodylessNotFound, picoError, picoOptions } from "./responses.ts";
import { refuseUnbuilt } from "./unsupported.ts";

/** `context` returns null while the node is not serving. */
export function picoProtocol(context: () => PicoContext | null, log: ProtocolContext["log"]): PipelineProtocol {
  return {
    handle: (exchange) => handle(context(), exchange),
    preflight: picoOptions,
    errorResponse: (exchange, error) => picoError(exchange, error, log),
    reroute: (exchange, error) => context()?.routed.again(exchange, error) ?? Promise.reject(error),
    forwardMarks: () => context()?.forwardMarks,
  };
}

function handle(context: PicoContext | null, exchange: Exchange): MaybePromise<Response> {
  if (context === null) throw unavailable("this node is starting or stopping");
  if (exchange.rawPath === "/") return handleRoot(context, exchange);
  const name = parseStreamName(exchange.rawPath);
  exchange.gate = context.gate ?? null;
  const committed = asksForCommitted(exchange) ? () => dispatchCommitted(context, exchange, name) : null;
  return context.routed.follow(exchange, name, () => dispatch(context, exchange, name), committed);
}

function dispatch(context: PicoContext, exchange: Exchange, name: string): MaybePromise<Response> {
  const reserved = reservedSegmentOf(name);
  if (reserved !== null) refuseReserved(exchange, reserved);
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
  if (reserved !== null) refuseReserved(exchange, reserved);
  const read = exchange.method === "HEAD" ? committedHeadOfPico : readCommittedFromPico;
  return markCommitted(await read(context, exchange, name));
}

/** `/` is no stream: it lists them (Pico 1.1). */
function handleRoot(context: PicoContext, exchange: Exchange): MaybePromise<Response> {
  switch (exchange.method) {
    case "GET":
    case "HEAD":
      return listPico(context, exchange);
    case "PUT":
    case "POST":
      throw new PicoError("bad_request", "/ is not a stream; name one in the path", { what: "path" });
    case "DELETE":
      throw bodylessNotFound();
    default:
      throw methodNotAllowed(exchange);
  }
}

/** Reads below `/_sys` are allowed; what the other reserved paths stand for is not there. */
function refuseReserved(exchange: Exchange, reserved: string): void {
  const isWrite = exchange.method === "PUT" || exchange.method === "POST" || exchange.method === "DELETE";
  if (reserved === "_sys") {
    if (isWrite) throw new PicoError("bad_request", "names below /_sys belong to the server", { what: "path" });
    return;
  }
  if (reserved === "_streams" && exchange.method === "PUT") {
    throw new PicoError("bad_request", "names below /_streams belong to the server", { what: "path" });
  }
  refuseUnbuilt(`/${reserved}`);
}
