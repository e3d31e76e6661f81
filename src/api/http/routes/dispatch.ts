/** Authorizes a request of either protocol, and serves it if the table has a route for it. */

import { Type as t } from "@sinclair/typebox";
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import type { ListenerKind } from "../../../services/ownership/router.ts";
import { isServerFailure, rejectionHeadersOf, toRejection } from "../../../wire/error-table.ts";
import { BODY_BYTES_MAX } from "../../../wire/json-object.ts";
import { parseStreamName } from "../../../wire/stream-name.ts";
import { type Check, type RawParameters, streamPathCheck, UNLISTED } from "../access/permissions.ts";
import { audienceOf } from "../access/request-authenticator.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import { revealJobOutput } from "../pipeline/job-outputs.ts";
import type { OwnerRouting } from "../pipeline/owner-routing.ts";
import type { StreamProtocol } from "../pipeline/stream-protocol.ts";
import { refuseBody, refuseUnknownParameters } from "../pipeline/unknown-arguments.ts";
import { dropBody, type Exchange, isReadinessProbe, methodNotAllowed, type ResponseHeaders } from "../server/exchange.ts";
import { streamTrafficOf } from "../server/metering.ts";
import { DOCUMENT_BYTES, releasePermit, withPermit } from "../server/request-permits.ts";
import { Call, jsonResponse } from "./framework/call.ts";
import { STREAM_NAME } from "./framework/parameters.ts";
import { withRepeatStatus } from "./framework/repeats.ts";
import { isDestructive } from "./framework/route.ts";
import { allowedMethods, findRoute, type RouteMatch } from "./table.ts";

const NO_PARAMETERS: RawParameters = {};
const NO_BODY = { schema: t.Object({}), example: {} };

/**
 * Throws or rejects unless the request is allowed, and stores its grant in the exchange. Returns null if it did not have to wait.
 * It runs before the request is routed and before its body is read.
 */
export function authorize(context: ProtocolContext, listener: ListenerKind, exchange: Exchange): Promise<void> | null {
  if (context.access === "auth_off") return null;
  const match = findRoute(listener, exchange, context);
  const rule = match === null ? streamPathCheck(listener, exchange) : (match.route?.permission ?? UNLISTED);
  if (rule === "open") return null;
  const parameters = match?.parameters ?? NO_PARAMETERS;
  exchange.traffic = match === null ? streamTrafficOf(exchange) : (match.route?.traffic ?? "other");
  const grant = context.access.authenticate(exchange, audienceOf(listener, exchange));
  if (grant instanceof Promise) return grant.then((ready) => admit(exchange, ready, rule, parameters));
  admit(exchange, grant, rule, parameters);
  return null;
}

function admit(exchange: Exchange, grant: Grant, check: Check, parameters: RawParameters): void {
  check(grant, exchange, parameters);
  exchange.grant = grant;
}

/** Returns null if the request is to be treated as one for a stream. */
export function serveRoute(protocol: StreamProtocol, exchange: Exchange): MaybePromise<Response> | null {
  const match = findRoute(protocol.listener, exchange, protocol.context);
  return match === null || match.route?.when?.(exchange) === false ? null : serveMatch(protocol, exchange, match);
}

function serveMatch(
  protocol: StreamProtocol,
  exchange: Exchange,
  { family, routes, route, parameters }: RouteMatch,
): MaybePromise<Response> {
  exchange.operation = "other";
  if (routes.length === 0) throw new PicoError("not_found", family.unknownPath?.message ?? "no such route", { what: "path" });
  if (route === undefined) throw methodNotAllowed(exchange);
  // `authorize` sets this only if auth is on.
  if (route.traffic === "settle" || route.traffic === "append") exchange.traffic = route.traffic;
  const { root: rawRoot, ...rawParams } = parameters;
  const root = rawRoot ? parseStreamName(rawRoot) : "";
  const params = Object.entries(rawParams).map(([name, raw = ""]) => [name, family.parameters[name]?.parse(raw, exchange)] as const);
  const { schema, example } = route.body !== undefined && "schema" in route.body ? route.body : NO_BODY;
  const expected = {
    route,
    query: route.query ?? {},
    schema,
    example,
    bodyBytesMax: family.bodyBytesMax,
    isBodyOptional: family.isBodyOptional,
  };
  // `routeOf` has checked the handler against the family's parameters.
  const call = new Call(protocol, exchange, root, Object.fromEntries(params) as never, expected);
  const streamName = params.find(([name]) => family.parameters[name] === STREAM_NAME)?.[1];
  const respond = async (): Promise<Response> => {
    const { audit } = route;
    const revealed = typeof streamName === "string" ? revealJobOutput(protocol.context, exchange, streamName) : null;
    if (revealed !== null) await revealed;
    const result: unknown = await (typeof audit === "function"
      ? call.audit([await audit(call)], async () => route.handle(call))
      : route.handle(call));
    if (result instanceof Response) return result;
    return call.respond(result === undefined ? 204 : 200 in route.responses ? 200 : 201, result);
  };
  // A request with a body takes its permit once that has arrived.
  const bytes = route.method === "GET" && !isReadinessProbe(exchange) ? DOCUMENT_BYTES : 0;
  const serve = (): MaybePromise<Response> =>
    withPermit(exchange, route, bytes, () =>
      route.isPoll === true && exchange.permits !== null ? afterPause(call, respond()) : respond(),
    );
  const serveOnOwner = (): MaybePromise<Response> => {
    if (route.owner === undefined) return serve();
    exchange.gate = protocol.context.gate ?? null;
    return routingOf(protocol, exchange).route(exchange, route.owner(call), serve);
  };
  if (!isDestructive(route)) return serveOnOwner();
  const known = { parameters: Object.keys(expected.query), members: Object.keys(schema.properties ?? {}) };
  refuseUnknownParameters(exchange, known);
  if (route.body !== undefined) return serveOnOwner();
  // The body of a DELETE is not forwarded, so the owner could not check it.
  return protocol.context.bodies.readSmallThen(exchange, BODY_BYTES_MAX, (body) => {
    refuseBody(body, known);
    return serveOnOwner();
  });
}

/** Holds back the response of a poll that has had no room to wait. */
async function afterPause(call: Pick<Call<unknown>, "exchange" | "skippedWaitMs">, responding: Promise<Response>): Promise<Response> {
  const response = await responding;
  const { exchange, skippedWaitMs } = call;
  if (skippedWaitMs === 0) return response;
  dropBody(exchange);
  releasePermit(exchange);
  await exchange.permits?.pause(skippedWaitMs, exchange.request.signal);
  return response;
}

/** Returns how the request is taken to an owner on another node. */
export function routingOf({ context, listener, routing, tokenRouting = routing }: StreamProtocol, exchange: Exchange): OwnerRouting {
  const isForwarded =
    exchange.headers.authorization !== undefined && findRoute(listener, exchange, context)?.family.forwardsTokens === true;
  return isForwarded ? tokenRouting : routing;
}

/** Returns null unless the request's family has an error format of its own. Failures of the server are logged. */
export function familyError(protocol: StreamProtocol, exchange: Exchange, error: unknown): Response | null {
  const match = findRoute(protocol.listener, exchange, protocol.context);
  const format = match?.family.errors;
  if (format === undefined) return null;
  const rejection = withRepeatStatus(toRejection(error), match?.route, exchange);
  const { status, document } = format.render(rejection);
  if (isServerFailure(rejection)) protocol.context.log.error("request failed", { method: exchange.method, path: exchange.rawPath, error });
  const head: ResponseHeaders = rejectionHeadersOf(rejection);
  if (status === 405) head.allow = allowedMethods(exchange);
  return jsonResponse(protocol, exchange, status, document, head);
}
