/**
 * The Pico protocol over one request: order of decisions (Pico 1.1) and dispatch by method. What a verb does
 * is in `pico-create.ts`, `pico-append.ts`, `pico-read.ts`, `pico-live.ts` and `pico-streams.ts`. Served by
 * the protocol's own listener, and below a path of the admin listener.
 */
import { PicoError, unavailable } from "../lib/errors.ts";
import type { MaybePromise } from "../streams/stream-service.ts";
import { asksForCommitted, markCommitted } from "./committed-read.ts";
import type { Exchange } from "./exchange.ts";
import { PICO_HEADERS } from "./header-names.ts";
import { IGNORED_BY_PICO, rejectMisspelledHeaders } from "./misspellings.ts";
import type { OriginPolicy } from "./origin-policy.ts";
import { bodylessNotFound, picoError, picoOptions } from "./pico-answer.ts";
import { appendToPico } from "./pico-append.ts";
import type { PicoContext } from "./pico-context.ts";
import { createInPico } from "./pico-create.ts";
import { listPico } from "./pico-list.ts";
import { readCommittedFromPico, readFromPico } from "./pico-read.ts";
import { committedHeadOfPico, deleteFromPico, headOfPico } from "./pico-streams.ts";
import { refuseUnbuilt } from "./pico-unbuilt.ts";
import type { ProtocolContext } from "./protocol-context.ts";
import { type ExchangeHandler, judgeExchange, methodNotAllowed, refusing } from "./protocol-edge.ts";
import { parseStreamName, reservedSegmentOf } from "./stream-name.ts";
import { normalizeWriteHeaders } from "./write-headers.ts";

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
