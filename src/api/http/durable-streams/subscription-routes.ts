/** The routes under `{root}/__ds`. Any node serves the keys and the list. The others go to the owner of the subscription's stream. */

import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { isPicoError, PicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/limits.ts";
import {
  foreignToken,
  type SubscriptionDescription,
  type SubscriptionName,
  subscriptionStreamName,
} from "../../../services/subscriptions/subscription-service.ts";
import { parseObject } from "../../../wire/json-object.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import { listDocument, readListPage } from "../pipeline/name-list.ts";
import type { OwnerRouting } from "../pipeline/owner-routing.ts";
import type { SubscriptionsPath } from "../pipeline/subscriptions-path.ts";
import { type Exchange, methodNotAllowed, queryOf, reachedAt } from "../server/exchange.ts";
import { NO_STORE } from "../server/response.ts";
import { durableStreamsResponse } from "./responses.ts";
import {
  type Fields,
  parseId,
  parseRoot,
  readAcks,
  readConfig,
  readIsDone,
  readStreamPath,
  readStreamPaths,
  readToken,
  readWakeClaim,
  readWorker,
} from "./subscription-requests.ts";
import { claimDocument, jsonResponse, keySetDocument, subscriptionDocument } from "./subscription-responses.ts";

const BODY_BYTES_MAX = 2 * MIB;

interface Call {
  readonly context: ProtocolContext;
  readonly exchange: Exchange;
  /** The id is empty if the route has none. */
  readonly name: SubscriptionName;
  readonly streamPath: string;
}

/** Resolves with nothing for a 204. */
type Handler = (call: Call) => Promise<Response | undefined>;

/** By route, as in `subscriptions-path.ts`, and then by method. */
export const SUBSCRIPTION_ROUTES: ReadonlyMap<string, Readonly<Record<string, Handler>>> = new Map<string, Record<string, Handler>>([
  ["jwks.json", { GET: keySet }],
  ["subscriptions", { GET: list }],
  ["subscriptions/*", { PUT: create, GET: describe, DELETE: remove }],
  ["subscriptions/*/streams", { POST: addStreams }],
  ["subscriptions/*/streams/*", { DELETE: removeStream }],
  ["subscriptions/*/claim", { POST: claim }],
  ["subscriptions/*/ack", { POST: acknowledge }],
  ["subscriptions/*/callback", { POST: acknowledge }],
  ["subscriptions/*/release", { POST: release }],
]);

export function serveSubscriptionRequest(
  context: ProtocolContext,
  routing: OwnerRouting,
  exchange: Exchange,
  path: SubscriptionsPath,
): MaybePromise<Response> {
  exchange.operation = "other";
  const route = SUBSCRIPTION_ROUTES.get(path.route);
  if (route === undefined) {
    const message = "a subscription has only /streams, /claim, /ack, /callback and /release; write a slash in its id as %2F";
    throw new PicoError("not_found", message, { what: "path" });
  }
  const handler = route[exchange.method === "HEAD" ? "GET" : exchange.method];
  if (handler === undefined) throw methodNotAllowed(exchange);
  const hasId = path.route.includes("*");
  const name = { root: parseRoot(path.root), id: hasId ? parseId(path.id) : "" };
  const serve = async () =>
    (await handler({ context, exchange, name, streamPath: path.streamPath })) ??
    durableStreamsResponse(exchange, 204, null, { "cache-control": NO_STORE });
  if (!hasId) return serve();
  exchange.gate = context.gate ?? null;
  if (context.access === undefined || exchange.grant !== null) return routing.route(exchange, subscriptionStreamName(name), serve);
  // Only the token of a wake admits this request. Without a valid one, it must not learn whether the subscription exists.
  readToken(exchange.headers.authorization);
  return routing.route(exchange, subscriptionStreamName(name), () => serve().catch(hideAbsence));
}

function hideAbsence(error: unknown): never {
  throw isPicoError(error, "not_found") ? foreignToken() : error;
}

async function keySet({ context, exchange }: Call): Promise<Response> {
  const head = { "content-type": "application/jwk-set+json", "cache-control": "public, max-age=300" };
  return jsonResponse(exchange, 200, keySetDocument(context.subscriptions.signingKey()), head);
}

async function list({ context, exchange, name }: Call): Promise<Response> {
  const { after, limit } = readListPage(queryOf(exchange));
  const { ids, hasMore } = await context.subscriptions.list(name.root, after, limit);
  return jsonResponse(exchange, 200, listDocument(ids, hasMore));
}

async function create(call: Call): Promise<Response> {
  const fields = await readFields(call, '{"type": "pull-wake", "pattern": "events/*", "wake_stream": "wake"}');
  const config = readConfig(call.name, fields);
  if (config.delivery.type === "pull-wake") call.exchange.grant?.require("append", config.delivery.wakeStream);
  const description = await call.context.subscriptions.create(config, baseUrlOf(call));
  return describedResponse(call, description.isNew ? 201 : 200, description);
}

async function describe(call: Call): Promise<Response> {
  return describedResponse(call, 200, await call.context.subscriptions.describe(call.name));
}

function describedResponse(call: Call, status: number, description: SubscriptionDescription): Response {
  const { subscriptions, settings } = call.context;
  const baseUrl = baseUrlOf(call) ?? settings.advertisedUrls.durableStreams ?? "";
  return jsonResponse(
    call.exchange,
    status,
    subscriptionDocument(description, baseUrl, () => subscriptions.signingKey()),
  );
}

/** An advertised URL may have a path, under which a proxy mounts the listener. */
function baseUrlOf({ context, exchange }: Call): string | null {
  const reached = exchange.forwarded?.reachedAt ?? reachedAt(exchange);
  const advertised = context.settings.advertisedUrls.durableStreams;
  return advertised?.startsWith(`${reached}/`) ? advertised : reached;
}

async function remove({ context, name }: Call): Promise<undefined> {
  await context.subscriptions.delete(name);
}

async function addStreams(call: Call): Promise<undefined> {
  const { streams } = await readFields(call, '{"streams": ["events/a"]}');
  await call.context.subscriptions.addStreams(call.name, readStreamPaths(call.name.root, streams));
}

async function removeStream({ context, name, streamPath }: Call): Promise<undefined> {
  await context.subscriptions.removeStream(name, readStreamPath(name.root, "the path after /streams/", streamPath));
}

async function claim(call: Call): Promise<Response> {
  const worker = readWorker(await readFields(call, '{"worker": "worker-1"}'));
  return jsonResponse(call.exchange, 200, claimDocument(await call.context.subscriptions.claim(call.name, worker)));
}

async function acknowledge(call: Call): Promise<Response> {
  const { context, exchange, name } = call;
  const token = readToken(exchange.headers.authorization);
  const fields = await readFields(call, '{"wake_id": "w_1", "generation": 1, "acks": [], "done": true}');
  const hasNextWake = await context.subscriptions.acknowledge(
    name,
    readWakeClaim(token, fields),
    readAcks(name.root, fields),
    readIsDone(fields),
  );
  return jsonResponse(exchange, 200, { ok: true, next_wake: hasNextWake });
}

async function release(call: Call): Promise<undefined> {
  const token = readToken(call.exchange.headers.authorization);
  const fields = await readFields(call, '{"wake_id": "w_1", "generation": 1}');
  await call.context.subscriptions.acknowledge(call.name, readWakeClaim(token, fields), [], true);
}

async function readFields({ context, exchange }: Call, example: string): Promise<Fields> {
  return { ...parseObject(await context.bodies.read(exchange), example, BODY_BYTES_MAX) };
}
