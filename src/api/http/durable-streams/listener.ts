/** The Durable Streams listener, which dispatches by method to `create.ts`, `append.ts`, `read.ts` and `live.ts`. */

import { WAITERS_MAX } from "../../../domain/limits.ts";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import type { TopicEntry } from "../../../metadata/state/topic-entries.ts";
import type { StreamInfo } from "../../../services/streams/stream-service.ts";
import { subcode } from "../../../wire/error-subcodes.ts";
import { DURABLE_STREAMS_HEADERS } from "../../../wire/header-names.ts";
import { parseStreamName, parseStreamReference, reservedSegmentOf } from "../../../wire/stream-name.ts";
import { checkStreamSelector, readShape } from "../../../wire/topic-headers.ts";
import { auditRequest } from "../access/audit.ts";
import { LiveReads } from "../live/live-reads.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import { createWithFiles } from "../pipeline/create-with-files.ts";
import { rejectDroppedFields } from "../pipeline/dropped-fields.ts";
import { withHandovers } from "../pipeline/handover-protocol.ts";
import { contextForRead } from "../pipeline/hidden-errors.ts";
import { revealJobOutput } from "../pipeline/job-outputs.ts";
import { createOrKeep } from "../pipeline/keep-existing.ts";
import { IGNORED_BY_DURABLE_STREAMS, rejectMisspelledHeaders } from "../pipeline/misspellings.ts";
import { withNodeList } from "../pipeline/node-list-protocol.ts";
import { originPolicyOf } from "../pipeline/origin-check.ts";
import { OwnerRouting } from "../pipeline/owner-routing.ts";
import { Pipeline, type PipelineProtocol } from "../pipeline/pipeline.ts";
import type { StreamProtocol } from "../pipeline/stream-protocol.ts";
import { normalizeWriteHeaders, rejectSchemaValidation } from "../pipeline/write-headers.ts";
import type { RouteLookup } from "../proxy/resender.ts";
import { rejectAdminPrefix } from "../routes/admin-prefix.ts";
import { authorize, familyError, routingOf, serveRoute } from "../routes/dispatch.ts";
import { notAConfigRequest } from "../routes/stream-config.ts";
import { findRoute } from "../routes/table.ts";
import { isCommittedRead, markCommitted } from "../server/committed-read.ts";
import { durableStreamsTailEtag } from "../server/etag.ts";
import { absoluteName, type Exchange, methodNotAllowed, queryOf } from "../server/exchange.ts";
import { createHttpListener, type HttpListener } from "../server/listener.ts";
import { isNotModified, preconditionOf } from "../server/preconditions.ts";
import { NO_STORE } from "../server/response.ts";
import { withUnreadBody } from "../server/unread-body.ts";
import { createTopic, serveLifecycle } from "../topics/lifecycle.ts";
import { findTopic, routeAgain, selectSegment, serveSegment } from "../topics/routing.ts";
import { appendToDurableStream } from "./append.ts";
import type { DurableStreamsContext } from "./context.ts";
import { absoluteLocation, createDurableStream } from "./create.ts";
import { readCommittedDurableStream, readDurableStream } from "./read.ts";
import { durableStreamsError, durableStreamsOptions, durableStreamsRedirect, durableStreamsResponse, streamHeaders } from "./responses.ts";
import { appendToDurableTopic, rejectTopicRead } from "./topic.ts";

/** The protocol reserves it (section 6). */
const CONTROL_PREFIX = /^\/__ds(\/|$)/;

export function createDurableStreamsListener(base: ProtocolContext): HttpListener {
  const liveReads = new LiveReads(WAITERS_MAX, base.stopping, base.clock, base.observers?.durableStreams, base.memoryPressure);
  const context: DurableStreamsContext = { ...base, liveReads };
  const { router, holds, forwarder = null, redirectSigner } = base;
  const routing = { router, holds, forwarder, redirectSigner, listener: "durableStreams", redirect: durableStreamsRedirect } as const;

  const streamProtocol: StreamProtocol = {
    context,
    listener: "durableStreams",
    names: DURABLE_STREAMS_HEADERS,
    routing: new OwnerRouting(routing),
    tokenRouting: new OwnerRouting({ ...routing, forwarder: base.tokenForwarder ?? forwarder }),
    respond: durableStreamsResponse,
    redirect: durableStreamsRedirect,
    locationOf: (exchange, name) => absoluteLocation(context, exchange, name),
  };

  const protocol: PipelineProtocol = {
    authorize: (exchange) => authorize(base, "durableStreams", exchange),
    handle: (exchange) => serve(streamProtocol, exchange),
    preflight: durableStreamsOptions,
    errorResponse: (exchange, error) => familyError(streamProtocol, exchange, error) ?? durableStreamsError(exchange, error, base.log),
    reroute: (exchange, error) =>
      routeAgain(base, routingOf(streamProtocol, exchange), exchange, error, () => serve(streamProtocol, exchange)),
    forwardHeaders: () => base.forwardHeaders,
  };
  const { clock, observers, startGate, onInvariantBroken } = base;
  const routeOf: RouteLookup = (exchange) => findRoute("durableStreams", exchange, base)?.route;
  const pipeline = new Pipeline(withNodeList(base, "durableStreams", routeOf, withHandovers(base, "durableStreams", routeOf, protocol)), {
    policy: originPolicyOf(base),
    clock,
    observer: observers?.durableStreams,
    startGate,
    onInvariantBroken,
  });
  return createHttpListener(base, pipeline.handle, (error) => {
    base.log.error("request failed before it reached the protocol", { error });
    return new Response("the server failed; its log has the cause", { status: 500, headers: { "content-type": "text/plain" } });
  });
}

function serve(protocol: StreamProtocol, exchange: Exchange): MaybePromise<Response> {
  if (exchange.rawPath === "/") return rejectRoot(exchange);
  const routed = serveRoute(protocol, exchange);
  if (routed !== null) return routed;
  const name = absoluteName(exchange, parseStreamName(exchange.rawPath));
  rejectAdminPrefix(protocol, exchange, name);
  const revealed = revealJobOutput(protocol.context, exchange, name);
  return revealed === null
    ? findAndServe(protocol, exchange, name)
    : withUnreadBody(exchange, revealed).then(() => findAndServe(protocol, exchange, name));
}

function findAndServe(protocol: StreamProtocol, exchange: Exchange, name: string): MaybePromise<Response> {
  const topic = findTopic(protocol.context, exchange, name);
  if (exchange.method !== "PUT" || !exchange.headers[protocol.names.files]) return serveName(protocol, exchange, name, topic);
  return createWithFiles(protocol, exchange, name, () => serveName(protocol, exchange, name, topic));
}

function serveName(protocol: StreamProtocol, exchange: Exchange, name: string, topic: TopicEntry | null): MaybePromise<Response> {
  if (topic === null) return serveStream(protocol, exchange, name);
  const selector = selectSegment(exchange, topic);
  if (selector !== null) return serveSegment(protocol, exchange, topic, selector, (segment) => serveStream(protocol, exchange, segment));
  if (exchange.method === "POST" || exchange.method === "PUT") checkWrite(exchange);
  if (exchange.method === "POST") return appendToDurableTopic(protocol, exchange, topic);
  return exchange.method === "GET" ? rejectTopicRead(topic) : serveLifecycle(protocol, exchange, name);
}

/** Routes and serves a request for a plain stream or one segment. */
function serveStream(protocol: StreamProtocol, exchange: Exchange, name: string): MaybePromise<Response> {
  const { context, routing } = protocol;
  const isFork = exchange.method === "PUT" && exchange.headers[DURABLE_STREAMS_HEADERS.forkedFrom] !== undefined;
  exchange.gate = context.gate ?? null;
  const serveHere = () => (isFork ? dispatchFork(protocol, exchange, name) : dispatch(protocol, exchange, name));
  return routing.route(exchange, name, serveHere, isCommittedRead(exchange) ? () => dispatchCommitted(context, exchange, name) : null);
}

/** Normalizes and checks the headers of a PUT or POST. */
function checkWrite(exchange: Exchange): void {
  normalizeWriteHeaders(exchange, DURABLE_STREAMS_HEADERS.closed);
  rejectMisspelledHeaders(exchange.headers, IGNORED_BY_DURABLE_STREAMS);
  rejectDroppedFields(exchange, "durableStreams");
  rejectSchemaValidation(exchange.headers);
}

function checkTarget(exchange: Exchange, name: string): void {
  checkReserved(exchange, name);
  if (exchange.topicId === null && exchange.rawQuery !== "") checkStreamSelector(name, queryOf(exchange));
}

function dispatch(protocol: StreamProtocol, exchange: Exchange, name: string): MaybePromise<Response> {
  const { context } = protocol;
  checkTarget(exchange, name);
  if (exchange.method === "POST" || exchange.method === "PUT") checkWrite(exchange);
  switch (exchange.method) {
    case "POST":
      return appendToDurableStream(context, exchange, name);
    case "GET":
      return readDurableStream(contextForRead(context, exchange, name), exchange, name);
    case "HEAD":
      return headOfDurableStream(context, exchange, name);
    case "PUT":
      context.queues.checkStreamCreation(name);
      return createOrKeep(
        exchange,
        () => create(protocol, exchange, name),
        () => headOfDurableStream(context, exchange, name),
      );
    case "DELETE":
      return deleteDurableStream(context, exchange, name);
    default:
      throw methodNotAllowed(exchange);
  }
}

function create(protocol: StreamProtocol, exchange: Exchange, name: string): Promise<Response> {
  const isTopic = readShape(exchange.headers, DURABLE_STREAMS_HEADERS) !== null;
  return isTopic ? createTopic(protocol, exchange, name) : createDurableStream(protocol.context, exchange, name);
}

async function dispatchCommitted(context: DurableStreamsContext, exchange: Exchange, name: string): Promise<Response> {
  checkTarget(exchange, name);
  if (exchange.method === "GET")
    return markCommitted(await readCommittedDurableStream(contextForRead(context, exchange, name), exchange, name));
  return markCommitted(headResponse(exchange, await context.committed.head(name)));
}

/** The owner of the source creates a fork. If the fork's name already exists, the owner of that name responds instead. */
async function dispatchFork(protocol: StreamProtocol, exchange: Exchange, name: string): Promise<Response> {
  const { context, routing } = protocol;
  const serveHere = () => dispatch(protocol, exchange, name);
  const sourceName = absoluteName(exchange, parseStreamReference(exchange.headers[DURABLE_STREAMS_HEADERS.forkedFrom] ?? ""));
  if ((await context.topics.lookUp(sourceName)) !== null) {
    throw new PicoError("bad_request", `header Stream-Forked-From names the topic ${sourceName}; only a plain stream can be forked`, {
      what: DURABLE_STREAMS_HEADERS.forkedFrom,
    });
  }
  const route = await context.router.route(sourceName, "durableStreams");
  if (route.kind === "here" || (await isTaken(context, name))) return serveHere();
  return routing.route(exchange, sourceName, serveHere);
}

async function isTaken(context: DurableStreamsContext, name: string): Promise<boolean> {
  try {
    await context.service.head(name);
    return true;
  } catch (error) {
    if (isPicoError(error, "not_found")) return false;
    if (isPicoError(error, "gone")) return true;
    throw error;
  }
}

async function deleteDurableStream(context: DurableStreamsContext, exchange: Exchange, name: string): Promise<Response> {
  const remove = () => context.service.delete(name, preconditionOf(exchange.headers));
  await auditRequest(context, "durableStreams", exchange, [{ act: "delete", name }], remove);
  return durableStreamsResponse(exchange, 204, null, { "cache-control": NO_STORE });
}

async function headOfDurableStream(context: DurableStreamsContext, exchange: Exchange, name: string): Promise<Response> {
  return headResponse(exchange, await context.service.head(name));
}

function headResponse(exchange: Exchange, info: StreamInfo): Response {
  const head = { ...streamHeaders(info), etag: durableStreamsTailEtag(info) };
  return durableStreamsResponse(exchange, isNotModified(exchange.headers, head.etag) ? 304 : 200, null, head);
}

/** Allows reads under `/_sys`. Apart from `/_streams`, the other reserved paths belong to unsupported features. */
function checkReserved(exchange: Exchange, name: string): void {
  if (CONTROL_PREFIX.test(name)) {
    throw new PicoError("not_found", "/__ds is reserved, and has only /subscriptions and /jwks.json", { what: "path" });
  }
  const reserved = reservedSegmentOf(name);
  if (reserved === null) return;
  const isWrite = exchange.method === "PUT" || exchange.method === "POST" || exchange.method === "DELETE";
  if (isWrite) {
    const details = reserved === "_sys" ? { what: "path", ...subcode("reserved_path") } : { what: "path" };
    throw new PicoError("bad_request", `names under /${reserved} are reserved for the server`, details);
  }
  if (reserved === "_streams") throw notAConfigRequest();
  if (reserved !== "_sys") throw new PicoError("not_found", "no such stream");
}

function rejectRoot(exchange: Exchange): Response {
  switch (exchange.method) {
    case "GET":
    case "HEAD":
    case "DELETE":
      throw new PicoError("not_found", "/ is not a stream; this protocol has no list of streams");
    case "PUT":
    case "POST":
      throw new PicoError("bad_request", "/ is not a stream; put a stream name in the path", { what: "path" });
    default:
      throw methodNotAllowed(exchange);
  }
}
