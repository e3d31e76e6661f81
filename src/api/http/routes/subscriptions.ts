/** The routes under `{root}/__ds`. Any node serves the keys and the list. The others go to the owner of the subscription's stream. */
import { type Static, Type as t } from "@sinclair/typebox";
import type { Permission } from "../../../domain/auth/scope.ts";
import { SUBSCRIPTION_ID_BYTES_MAX } from "../../../domain/limits.ts";
import { isPicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { consumerPermissions, requireConsumeFor, requireViewOfConsumers } from "../../../services/auth/grant.ts";
import { linkDocument } from "../../../services/subscriptions/documents.ts";
import {
  foreignToken,
  type SubscriptionDescription,
  type SubscriptionName,
  subscriptionStreamName,
} from "../../../services/subscriptions/subscription-service.ts";
import type { Document } from "../../../wire/schemas/parts.ts";
import { parseStreamName, SUBSCRIPTIONS_PATH } from "../../../wire/stream-name.ts";
import type { Check } from "../access/permissions.ts";
import type { ProtocolContext } from "../pipeline/context.ts";
import { type Exchange, reachedAt } from "../server/exchange.ts";
import { releasePermit } from "../server/request-permits.ts";
import type { Call } from "./framework/call.ts";
import { failure, REDIRECT, RETRY_AFTER } from "./framework/operation-spec.ts";
import { listDocument, listQuery, parseNameSegment, readListPage } from "./framework/parameters.ts";
import { type Route, type RouteFamily, routeOf } from "./framework/route.ts";
import {
  Acknowledged,
  Acks,
  Claim,
  ClaimRequest,
  KeySet,
  NewLinks,
  NewSubscription,
  Release,
  SUBSCRIPTION_ERRORS,
  Subscription,
  SubscriptionList,
  subscriptionDocument,
} from "./subscription-documents.ts";
import { readAck, readConfig, readStreamPath, readStreamPaths, readToken, subscriptionAct } from "./subscription-requests.ts";

export const CONFIG = { type: "pull-wake", pattern: "events/*", wake_stream: "wake" } as const;
const WAKE = { wake_id: "w_5d1c0a7be2944f03a1b6c8de", generation: 1 };
const TAIL = "00000000000000000002";
const STREAMS = [{ path: "events/a", link_type: "glob", acked_offset: "00000000000000000000", tail_offset: TAIL, has_pending: true }];
export const SUBSCRIPTION = {
  id: "indexer",
  subscription_id: "indexer",
  ...CONFIG,
  streams: STREAMS,
  webhook: null,
  lease_ttl_ms: 30_000,
  created_at: "2026-01-01T00:00:00Z",
  status: "active",
  description: null,
  last_error: null,
  next_attempt_at: null,
};

export const FAMILY = {
  listeners: ["durableStreams"],
  tag: "Subscriptions",
  bodyBytesMax: 2 * MIB,
  forwardsTokens: true,
  errors: SUBSCRIPTION_ERRORS,
  locate: locateSubscriptionsPath,
  unknownPath: {
    message: "a subscription has only /streams, /claim, /ack, /callback and /release; write a slash in its id as %2F",
    allow: "POST",
  },
  parameters: {
    id: {
      description: `The subscription's id: one percent-encoded path segment of at most ${SUBSCRIPTION_ID_BYTES_MAX} bytes.`,
      schema: t.String({ minLength: 1, maxLength: SUBSCRIPTION_ID_BYTES_MAX }),
      example: "indexer",
      parse: (raw: string) => parseNameSegment("subscription id", raw, SUBSCRIPTION_ID_BYTES_MAX),
    },
    path: {
      description: "The stream's relative path.",
      schema: t.String(),
      example: "events%2Fa",
      isRest: true,
      parse: (raw: string) => raw,
    },
  },
} as const;

/** Returns null for any other path. A stream that an earlier release created at such a path stays a stream. */
export function locateSubscriptionsPath({ rawPath }: Exchange, context: ProtocolContext | null): { root: string; path: string } | null {
  const [, root] = SUBSCRIPTIONS_PATH.exec(rawPath) ?? [];
  return root === undefined || (context !== null && isStream(context, rawPath)) ? null : { root, path: rawPath.slice(root.length) };
}

function isStream({ subscriptions }: ProtocolContext, rawPath: string): boolean {
  try {
    return subscriptions.isNameTaken(decodeURIComponent(rawPath));
  } catch (error) {
    if (error instanceof URIError) return false;
    throw error;
  }
}

const ANY_NODE = {
  400: failure("Invalid request, or `WEBHOOK_URL_REJECTED`", "INVALID_REQUEST", 'type must be "webhook" or "pull-wake"; it is missing'),
  403: failure("The request's origin is not allowed", "PERMISSION_DENIED", "origin is not allowed; add it with --cors-origin"),
  500: failure("Internal error; a change may or may not have taken effect", "UNKNOWN_OUTCOME", "the node stopped"),
  503: failure("The subscription is moving or being recovered; retry", "UNAVAILABLE", "this node is stopping", RETRY_AFTER),
};
const ON_OWNER = {
  ...ANY_NODE,
  307: { ...REDIRECT, description: "Another node runs the subscription. Repeat the request there unchanged" },
};
const OF_SUBSCRIPTION = {
  ...ON_OWNER,
  404: failure("No such subscription", "SUBSCRIPTION_NOT_FOUND", 'there is no subscription "indexer"'),
};
const OF_WAKE = {
  ...OF_SUBSCRIPTION,
  401: failure("The header `Authorization: Bearer` lacks the wake's token", "TOKEN_INVALID", "this subscription did not issue the token"),
  409: failure(
    "The wake is over (`FENCED`), or an ack is wrong (`INVALID_OFFSET`). No ack was stored",
    "FENCED",
    "the wake is not in progress",
  ),
};
const AT_LIMIT = failure("Too many streams or subscriptions", "CAPACITY_EXCEEDED", "the subscription would name 10001 streams");

const route = routeOf(FAMILY);

/**
 * A subscription can link any stream under its root, so the token must cover the root. Roots are always absolute.
 *
 * A subscription is a consumer, as a group is. So a scope that lists its consumer groups may claim or change only those with such an id.
 * `rawId` is percent-encoded, and is undefined unless the request names one subscription.
 */
export function requireRoot(grant: Grant, permission: Permission, root: string, rawId: string | undefined): void {
  if (permission === "view") requireViewOfConsumers(grant);
  else requireConsumeFor(grant, permission);
  const permissions = [...consumerPermissions(grant, permission === "view" ? "view" : "read"), permission];
  grant.requireAll(permissions, [{ prefix: `${root}/` }], "do this with a subscription under that root");
  if (permission === "view" || rawId === undefined || grant.scope.consumerGroups === undefined) return;
  const id = FAMILY.parameters.id.parse(rawId);
  if (!grant.excludesConsumer(grant.resolve(id))) return;
  throw grant.refusal(`may not use the subscription ${JSON.stringify(id)}, which is not among its consumerGroups; add it there`);
}

function underRoot(permission: Permission): Check {
  return (grant, _, { root, id }) => requireRoot(grant, permission, root ? parseStreamName(root) : "", id);
}

type SubscriptionCall = Pick<Call<{ readonly id: string }>, "context" | "exchange" | "root" | "params">;

const nameOf = ({ root, params }: SubscriptionCall): SubscriptionName => ({ root, id: params.id });
const runner = (call: SubscriptionCall): string => subscriptionStreamName(nameOf(call));

/** An advertised URL may have a path, under which a proxy mounts the listener. */
function baseUrlOf({ context, exchange }: SubscriptionCall): string | null {
  const reached = exchange.forwarded?.reachedAt ?? reachedAt(exchange);
  const advertised = context.settings.advertisedUrls.durableStreams;
  return advertised?.startsWith(`${reached}/`) ? advertised : reached;
}

function documentOf(call: SubscriptionCall, description: SubscriptionDescription): Document<typeof Subscription> {
  const { subscriptions, settings } = call.context;
  const baseUrl = baseUrlOf(call) ?? settings.advertisedUrls.durableStreams ?? "";
  return subscriptionDocument(description, baseUrl, () => subscriptions.signingKey());
}

/** Only the token of a wake admits such a request. With auth on, one without a token is not even routed. */
function runnerOfWake(call: SubscriptionCall): string {
  if (call.context.access !== "auth_off") readToken(call.exchange);
  return runner(call);
}

/** With auth on, a request without a valid token of a wake must not learn whether the subscription exists. */
function hideAbsence({ context }: SubscriptionCall): (error: unknown) => never {
  return (error) => {
    throw context.access !== "auth_off" && isPicoError(error, "not_found") ? foreignToken() : error;
  };
}

const list = route({
  method: "GET",
  path: "/__ds/subscriptions",
  permission: underRoot("view"),
  summary: "List subscriptions",
  description: "Returns one page of ids. Any node can respond.",
  query: listQuery("Ids", t.String()),
  responses: { ...ANY_NODE, 200: { description: "A page", schema: SubscriptionList, example: { items: ["indexer"] } } },
  async handle({ context, root, query }) {
    const { after, limit } = readListPage(query());
    const { ids, hasMore } = await context.subscriptions.list(root, after, limit);
    return listDocument(ids, hasMore);
  },
});

const create = route({
  method: "PUT",
  path: "/__ds/subscriptions/{id}",
  permission: underRoot("create"),
  owner: runner,
  summary: "Create a subscription",
  description: "Existing streams are linked at their tails. Any path may precede `/__ds`; it is then the root of all relative paths.",
  body: { description: "The configuration. Only the webhook's URL can be changed later.", schema: NewSubscription, example: CONFIG },
  responses: {
    ...ON_OWNER,
    200: { description: "It exists with this configuration", schema: Subscription, example: SUBSCRIPTION },
    201: { description: "Created", schema: Subscription, example: SUBSCRIPTION },
    409: failure("It exists with another configuration", "SUBSCRIPTION_ALREADY_EXISTS", 'subscription "indexer" exists'),
    429: AT_LIMIT,
  },
  async handle(call) {
    const config = readConfig(nameOf(call), await call.fields());
    if (config.delivery.type === "pull-wake") call.exchange.grant?.require("append", config.delivery.wakeStream);
    const description = await call.context.subscriptions.create(config, baseUrlOf(call));
    return call.respond(description.isNew ? 201 : 200, documentOf(call, description));
  },
});

const describe = route({
  method: "GET",
  path: "/__ds/subscriptions/{id}",
  permission: underRoot("view"),
  owner: runner,
  summary: "Describe a subscription",
  description: "Returns the configuration, the state of delivery, and the cursor in each stream.",
  responses: { ...OF_SUBSCRIPTION, 200: { description: "The subscription", schema: Subscription, example: SUBSCRIPTION } },
  handle: async (call) => documentOf(call, await call.context.subscriptions.describe(nameOf(call))),
});

const remove = route({
  method: "DELETE",
  path: "/__ds/subscriptions/{id}",
  audit: (call) => subscriptionAct("delete_subscription", nameOf(call)),
  permission: underRoot("delete"),
  owner: runner,
  summary: "Delete a subscription",
  description: "Deletes the subscription and its cursors. Requests for a wake in progress then fail.",
  responses: { ...ON_OWNER, 204: { description: "It does not exist now" } },
  async handle(call) {
    await call.context.subscriptions.delete(nameOf(call));
  },
});

const link = route({
  method: "POST",
  path: "/__ds/subscriptions/{id}/streams",
  isRepeatable: true,
  permission: underRoot("create"),
  owner: runner,
  summary: "Link streams",
  description: "Links streams at their tails. A stream that is already linked keeps its cursor.",
  body: { description: "The streams to link.", schema: NewLinks, example: { streams: ["orders"] } },
  responses: { ...OF_SUBSCRIPTION, 204: { description: "Linked" }, 429: AT_LIMIT },
  async handle(call) {
    const { streams } = await call.body();
    await call.context.subscriptions.addStreams(nameOf(call), readStreamPaths(call.root, streams), call.exchange.request.signal);
  },
});

const unlink = route({
  method: "DELETE",
  path: "/__ds/subscriptions/{id}/streams/{path}",
  audit: (call) => subscriptionAct("unlink_stream", nameOf(call), call.params.path),
  permission: underRoot("create"),
  owner: runner,
  summary: "Unlink a stream",
  description: "Removes an explicit link. A stream that matches the pattern stays linked.",
  responses: { ...OF_SUBSCRIPTION, 204: { description: "The stream has no explicit link now" } },
  handle: (call) =>
    call.context.subscriptions.removeStream(
      nameOf(call),
      readStreamPath(call.root, "the path after /streams/", call.params.path),
      call.exchange.request.signal,
    ),
});

const claim = route({
  method: "POST",
  path: "/__ds/subscriptions/{id}/claim",
  isRepeatable: true,
  permission: underRoot("read"),
  owner: runner,
  summary: "Claim a wake",
  description: "Gives one worker of a `pull-wake` subscription the lease, and the streams to read.",
  body: { description: "The worker.", schema: ClaimRequest, example: { worker: "worker-1" } },
  responses: {
    ...OF_SUBSCRIPTION,
    200: {
      description: "The lease is yours",
      schema: Claim,
      example: { ...WAKE, token: "opaque", streams: STREAMS, lease_ttl_ms: 30_000 },
    },
    409: failure(
      "Another worker has the lease (`ALREADY_CLAIMED`), or `NO_PENDING_WORK`",
      "NO_PENDING_WORK",
      "no linked stream has new records",
    ),
  },
  async handle(call) {
    const { worker } = await call.body();
    // A claim may wait seconds for the latest appends. It then reserves what it builds from the budget for wakes.
    releasePermit(call.exchange);
    const { config, wakeId, generation, token, links } = await call.context.subscriptions.claim(
      nameOf(call),
      worker,
      call.exchange.request.signal,
    );
    const streams = links.map((each) => linkDocument(config.root, each));
    return { wake_id: wakeId, generation, token, streams, lease_ttl_ms: config.leaseTtlMs };
  },
});

function acknowledge(action: "ack" | "callback", summary: string): Route {
  return route({
    method: "POST",
    path: `/__ds/subscriptions/{id}/${action}`,
    isRepeatable: true,
    permission: "open",
    traffic: "settle",
    owner: runnerOfWake,
    summary,
    description: "Stores the offsets, and extends the lease or, with `done`, ends it. Send the wake's token as `Authorization: Bearer`.",
    body: {
      description: "The wake and its progress.",
      schema: Acks,
      example: { ...WAKE, acks: [{ stream: "events/a", offset: TAIL }], done: true },
    },
    responses: { ...OF_WAKE, 200: { description: "The acks are durable", schema: Acknowledged, example: { ok: true, next_wake: false } } },
    async handle(call) {
      const token = readToken(call.exchange);
      const field = await call.fields();
      const wake = { wakeId: field("wake_id"), generation: field("generation"), token };
      const acks = field("acks")?.map((ack) => readAck(call.root, ack)) ?? [];
      const acknowledged = call.context.subscriptions.acknowledge(nameOf(call), wake, acks, field("done") === true);
      return { ok: true, next_wake: await acknowledged.catch(hideAbsence(call)) } as const;
    },
  });
}

const release = route({
  method: "POST",
  path: "/__ds/subscriptions/{id}/release",
  isRepeatable: true,
  permission: "open",
  traffic: "settle",
  owner: runnerOfWake,
  summary: "Give up a wake",
  description: "Ends the lease without acks, so that another wake follows. Send the wake's token as `Authorization: Bearer`.",
  body: { description: "The wake.", schema: Release, example: WAKE },
  responses: { ...OF_WAKE, 204: { description: "Released" } },
  async handle(call) {
    const token = readToken(call.exchange);
    const { wake_id: wakeId, generation } = await call.body();
    await call.context.subscriptions.acknowledge(nameOf(call), { wakeId, generation, token }, [], true).catch(hideAbsence(call));
  },
});

const KEY_SET_TYPE = "application/jwk-set+json";

const keySet = route({
  method: "GET",
  path: "/__ds/jwks.json",
  permission: "open",
  summary: "Get the key that signs webhooks",
  description: "Every node of a cluster has the same key.",
  query: {},
  responses: {
    ...ANY_NODE,
    200: { description: "A JSON Web Key Set", contentType: KEY_SET_TYPE, schema: KeySet, example: keySetOf("ds_thumbprint", "base64url") },
  },
  handle({ context, respond }) {
    const { kid, x } = context.subscriptions.signingKey();
    return respond(200, keySetOf(kid, x), { "content-type": KEY_SET_TYPE, "cache-control": "public, max-age=300" });
  },
});

function keySetOf(kid: string, x: string): Static<typeof KeySet> {
  return { keys: [{ kty: "OKP", crv: "Ed25519", kid, use: "sig", alg: "EdDSA", x }] };
}

export const SUBSCRIPTION_ROUTES: RouteFamily = {
  ...FAMILY,
  routes: [
    list,
    create,
    describe,
    remove,
    link,
    unlink,
    claim,
    acknowledge("ack", "Acknowledge a claimed wake"),
    acknowledge("callback", "Acknowledge a webhook"),
    release,
    keySet,
  ],
};
