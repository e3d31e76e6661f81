/**
 * The Pico protocol over one request: order of decisions (Pico 1.1) and dispatch by method. What a verb does
 * is in `create.ts`, `append.ts`, `read.ts`, `live.ts` and `head-delete.ts`. Served by
 * the protocol's own listener, and below a path of the admin listener.
 */
import { PicoError, unavailable } from "../../lib/errors.ts";
import type { MaybePromise } from "../../streams/stream-service.ts";
import { asksForCommitted, markCommitted } from "../http/committed-read.ts";
import type { Exchange } from "../http/exchange.ts";
import type { OriginPolicy } from "../http/origin-policy.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import { type ExchangeHandler, judgeExchange, methodNotAllowed, refusing } from "../pipeline/middleware.ts";
import { IGNORED_BY_PICO, rejectMisspelledHeaders } from "../pipeline/misspellings.ts";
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

export interface PicoHandlerParts {
  /** Which pages may ask. */
  readonly policy: OriginPolicy;
  readonly log: ProtocolContext["log"];
  /** Null while there is nothing to serve: `unavailable`. */
  readonly context: () => PicoContext | null;
  readonly onInvariantBroken: ProtocolContext["onInvariantBroken"];
}

/** Answers everything; throws nothing. */
export function createPicoHandler({ policy, log, context, onInvariantBroken }: PicoHandlerParts): ExchangeHandler {
  function handle(exchange: Exchange): MaybePromise<Response> {
    const ready = context();
    const verdict = judgeExchange(policy, exchange, ready?.forwardMarks);
    if (exchange.method === "OPTIONS") return picoOptions(exchange);
    if (!verdict.isAllowed) throw new PicoError("forbidden_origin", verdict.reason);
    if (ready === null) throw unavailable("this node is starting or stopping");
    if (exchange.rawPath === "/") return handleRoot(ready, exchange);
    const name = parseStreamName(exchange.rawPath);
    exchange.gate = ready.gate ?? null;
    const committed = asksForCommitted(exchange) ? () => dispatchCommitted(ready, exchange, name) : null;
    return ready.routed.follow(exchange, name, () => dispatch(ready, exchange, name), committed);
  }

  return refusing(handle, (exchange, error) => picoError(exchange, error, log), {
    onInvariantBroken,
    again: (exchange, error) => context()?.routed.again(exchange, error) ?? Promise.reject(error),
  });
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
