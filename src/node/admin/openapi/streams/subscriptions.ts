/** The OpenAPI description of subscriptions, which the Durable Streams listener serves. */
import { type TSchema, Type as t } from "@sinclair/typebox";
import { LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX, SUBSCRIPTION_ID_BYTES_MAX } from "../../../../lib/limits.ts";
import type { BodySpec, OperationSpec, ParameterSpec, ResponseSpec } from "./operation-spec.ts";
import { REDIRECT, RETRY_AFTER, type StreamOperation } from "./shared.ts";
import {
  Acknowledged,
  Acks,
  Claim,
  ClaimRequest,
  KeySet,
  NewLinks,
  NewSubscription,
  Release,
  Subscription,
  SubscriptionError,
  SubscriptionList,
} from "./subscription-schemas.ts";

const CONFIG = { type: "pull-wake", pattern: "events/*", wake_stream: "wake" };
const WAKE = { wake_id: "w_5d1c0a7be2944f03a1b6c8de", generation: 1 };
const TAIL = "00000000000000000002";
const STREAMS = [{ path: "events/a", link_type: "glob", acked_offset: "00000000000000000000", tail_offset: TAIL, has_pending: true }];
const SUBSCRIPTION = {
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

const ID: ParameterSpec = {
  name: "id",
  in: "path",
  description: `The subscription's id: one percent-encoded path segment of at most ${SUBSCRIPTION_ID_BYTES_MAX} bytes.`,
  schema: t.String({ minLength: 1, maxLength: SUBSCRIPTION_ID_BYTES_MAX }),
  example: "indexer",
};
const STREAM_PATH: ParameterSpec = {
  name: "path",
  in: "path",
  description: "The stream's relative path.",
  schema: t.String(),
  example: "events%2Fa",
};

const error = (description: string, code: string, message: string): ResponseSpec => ({
  description,
  schema: SubscriptionError,
  example: { error: { code, message } },
});
const body = (description: string, schema: TSchema, example: unknown): BodySpec => ({
  description,
  isRequired: true,
  contents: { "application/json": { schema, example } },
});

const ANY_NODE = {
  400: error("Invalid request, or `WEBHOOK_URL_REJECTED`", "INVALID_REQUEST", 'type must be "webhook" or "pull-wake"; it is missing'),
  403: error("The request's origin is not allowed", "PERMISSION_DENIED", "origin is not allowed; add it with --cors-origin"),
  500: error("Internal error; a change may or may not have taken effect", "UNKNOWN_OUTCOME", "the node stopped"),
  503: { ...error("The subscription is moving or being recovered; retry", "UNAVAILABLE", "this node is stopping"), headers: RETRY_AFTER },
};
const ON_OWNER = {
  ...ANY_NODE,
  307: { ...REDIRECT, description: "Another node runs the subscription. Repeat the request there unchanged" },
};
const OF_SUBSCRIPTION = { ...ON_OWNER, 404: error("No such subscription", "SUBSCRIPTION_NOT_FOUND", 'there is no subscription "indexer"') };
const OF_WAKE = {
  ...OF_SUBSCRIPTION,
  401: error("The header `Authorization: Bearer` lacks the wake's token", "TOKEN_INVALID", "this subscription did not issue the token"),
  409: error(
    "The wake is over (`FENCED`), or an ack is wrong (`INVALID_OFFSET`). No ack was stored",
    "FENCED",
    "the wake is not in progress",
  ),
};
const AT_LIMIT = error("Too many streams or subscriptions", "CAPACITY_EXCEEDED", "the subscription would name 10001 streams");

function operation(method: StreamOperation["method"], route: string, spec: Omit<OperationSpec, "tag">): StreamOperation {
  return { path: `/__ds/${route}`, method, spec: { tag: "Subscriptions", parameters: route.includes("{id}") ? [ID] : [], ...spec } };
}

function ackOperation(action: string, summary: string): StreamOperation {
  return operation("POST", `subscriptions/{id}/${action}`, {
    summary,
    description: "Stores the offsets, and extends the lease or, with `done`, ends it. Send the wake's token as `Authorization: Bearer`.",
    body: body("The wake and its progress.", Acks, { ...WAKE, acks: [{ stream: "events/a", offset: TAIL }], done: true }),
    responses: { ...OF_WAKE, 200: { description: "The acks are durable", schema: Acknowledged, example: { ok: true, next_wake: false } } },
  });
}

export const SUBSCRIPTION_OPERATIONS: readonly StreamOperation[] = [
  operation("GET", "subscriptions", {
    summary: "List subscriptions",
    description: "Returns one page of ids. Any node can respond.",
    parameters: [
      {
        name: "limit",
        in: "query",
        description: `Ids per page: ${LIST_LIMIT_DEFAULT} by default, at most ${LIST_LIMIT_MAX}.`,
        schema: t.String(),
      },
      { name: "cursor", in: "query", description: "The `next` of the previous page.", schema: t.String() },
    ],
    responses: { ...ANY_NODE, 200: { description: "A page", schema: SubscriptionList, example: { items: ["indexer"] } } },
  }),
  operation("PUT", "subscriptions/{id}", {
    summary: "Create a subscription",
    description: "Existing streams are linked at their tails. Any path may precede `/__ds`; it is then the root of all relative paths.",
    body: body("The configuration, which cannot be changed later.", NewSubscription, CONFIG),
    responses: {
      ...ON_OWNER,
      200: { description: "It exists with this configuration", schema: Subscription, example: SUBSCRIPTION },
      201: { description: "Created", schema: Subscription, example: SUBSCRIPTION },
      409: error("It exists with another configuration", "SUBSCRIPTION_ALREADY_EXISTS", 'subscription "indexer" exists'),
      429: AT_LIMIT,
    },
  }),
  operation("GET", "subscriptions/{id}", {
    summary: "Describe a subscription",
    description: "Returns the configuration, the state of delivery, and the cursor in each stream.",
    responses: { ...OF_SUBSCRIPTION, 200: { description: "The subscription", schema: Subscription, example: SUBSCRIPTION } },
  }),
  operation("DELETE", "subscriptions/{id}", {
    summary: "Delete a subscription",
    description: "Deletes the subscription and its cursors. Requests for a wake in progress then fail.",
    responses: { ...ON_OWNER, 204: { description: "It does not exist now" } },
  }),
  operation("POST", "subscriptions/{id}/streams", {
    summary: "Link streams",
    description: "Links streams at their tails. A stream that is already linked keeps its cursor.",
    body: body("The streams to link.", NewLinks, { streams: ["orders"] }),
    responses: { ...OF_SUBSCRIPTION, 204: { description: "Linked" }, 429: AT_LIMIT },
  }),
  operation("DELETE", "subscriptions/{id}/streams/{path}", {
    summary: "Unlink a stream",
    description: "Removes an explicit link. A stream that matches the pattern stays linked.",
    parameters: [ID, STREAM_PATH],
    responses: { ...OF_SUBSCRIPTION, 204: { description: "The stream has no explicit link now" } },
  }),
  operation("POST", "subscriptions/{id}/claim", {
    summary: "Claim a wake",
    description: "Gives one worker of a `pull-wake` subscription the lease, and the streams to read.",
    body: body("The worker.", ClaimRequest, { worker: "worker-1" }),
    responses: {
      ...OF_SUBSCRIPTION,
      200: {
        description: "The lease is yours",
        schema: Claim,
        example: { ...WAKE, token: "opaque", streams: STREAMS, lease_ttl_ms: 30_000 },
      },
      409: error(
        "Another worker has the lease (`ALREADY_CLAIMED`), or `NO_PENDING_WORK`",
        "NO_PENDING_WORK",
        "no linked stream has new records",
      ),
    },
  }),
  ackOperation("ack", "Acknowledge a claimed wake"),
  ackOperation("callback", "Acknowledge a webhook"),
  operation("POST", "subscriptions/{id}/release", {
    summary: "Give up a wake",
    description: "Ends the lease without acks, so that another wake follows. Send the wake's token as `Authorization: Bearer`.",
    body: body("The wake.", Release, WAKE),
    responses: { ...OF_WAKE, 204: { description: "Released" } },
  }),
  operation("GET", "jwks.json", {
    summary: "Get the key that signs webhooks",
    description: "Every node of a cluster has the same key.",
    responses: {
      ...ANY_NODE,
      200: {
        description: "A JSON Web Key Set",
        contentType: "application/jwk-set+json",
        schema: KeySet,
        example: { keys: [{ kty: "OKP", crv: "Ed25519", kid: "ds_thumbprint", use: "sig", alg: "EdDSA", x: "base64url" }] },
      },
    },
  }),
];
