/** `/_sys/subscriptions`: lets operators list, create, describe, change and delete the subscriptions of all roots on the Pico listener. */
import { Type as t } from "@sinclair/typebox";
import type { Permission } from "../../../domain/auth/scope.ts";
import { LIST_LIMIT_MAX } from "../../../domain/limits.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { mayViewConsumersUnder, requireViewOfConsumers } from "../../../services/auth/grant.ts";
import {
  type LinkPageRequest,
  type SubscriptionDescription,
  type SubscriptionName,
  type SubscriptionSummary,
  subscriptionStreamName,
} from "../../../services/subscriptions/subscription-service.ts";
import { summaryFields } from "../../../wire/schemas/lists.ts";
import { Count, type Document, OneOf } from "../../../wire/schemas/parts.ts";
import { checkStreamName } from "../../../wire/stream-name.ts";
import type { Check } from "../access/permissions.ts";
import { type Exchange, queryOf } from "../server/exchange.ts";
import type { Call } from "./framework/call.ts";
import { failure, invalid, REDIRECT } from "./framework/operation-spec.ts";
import { encodeCursor, listDocument, listQuery, type QueryValues, readListPage } from "./framework/parameters.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";
import {
  estimateByName,
  readSort,
  readSortedPage,
  SORTED_ITEMS_MAX,
  SUMMARIES_MAX,
  summarizeEach,
  summaryQuery,
} from "./lists/summary-list.ts";
import { NewSubscription, SubscriptionChange, SubscriptionPage, subscriptionDocument } from "./subscription-documents.ts";
import { readConfig, readWebhookUrl, subscriptionAct } from "./subscription-requests.ts";
import { CONFIG, FAMILY as PROTOCOL_FAMILY, requireRoot, SUBSCRIPTION } from "./subscriptions.ts";

const FAMILY = {
  listeners: ["pico"],
  tag: PROTOCOL_FAMILY.tag,
  bodyBytesMax: PROTOCOL_FAMILY.bodyBytesMax,
  parameters: { id: PROTOCOL_FAMILY.parameters.id },
} as const;

const QUERY = { root: { description: "The path before `/__ds`, such as `/v1/stream`. By default there is none.", schema: t.String() } };

const PAGE_QUERY = {
  ...QUERY,
  limit: {
    description: `Links per page, at most ${LIST_LIMIT_MAX}. Without \`limit\`, \`cursor\` and \`order\`, the response has all of them, sorted by path.`,
    schema: t.String(),
  },
  cursor: { description: "The `next` of the previous page.", schema: t.String() },
  order: {
    description:
      "`created`, the default, lists the streams roughly from the oldest on. `lag` gives a single page, with the greatest lag first.",
    schema: t.Union([t.Literal("created"), t.Literal("lag")]),
  },
  stream: {
    description: "Selects the links of this stream or topic, as a single page. `totals` then counts only those.",
    schema: t.String(),
  },
};

const SORT_KEYS = ["id", "status", "type", "linkCount", "lag"] as const;

const Summary = t.Object({
  status: OneOf(["active", "failed"], "Whether its wakes are delivered"),
  type: OneOf(["webhook", "pull-wake"], "How it wakes its worker"),
  linkCount: Count("The streams that it follows"),
  lag: Count("Their unprocessed records"),
});

const AllSubscriptions = t.Object({
  items: t.Array(t.Object({ root: t.String({ description: "The path before `/__ds`, which may be empty" }), id: t.String() })),
  ...summaryFields(Summary),
  next: t.Optional(t.String({ description: "The `cursor` of the next page" })),
});

const INVALID = invalid('stream name "v1" must begin with a slash');
const ON_OWNER = { 307: { ...REDIRECT, description: "Another node runs the subscription. Repeat the request there" }, 400: INVALID };
const NOT_FOUND = failure("No such subscription", "not_found", 'there is no subscription "indexer"');

type SubscriptionCall = Pick<Call<{ readonly id: string }>, "context" | "exchange" | "params">;

const route = routeOf(FAMILY);

function rootOf(exchange: Exchange): string {
  const root = queryOf(exchange).get("root") ?? "";
  if (root !== "") checkStreamName(root);
  return root;
}

/** Subscriptions belong to Durable Streams, so a token that is kept from that listener is kept from them on every listener. */
function requireAudience(grant: Grant): void {
  if (grant.kind === "database" || grant.scope.audiences.includes("durable_streams")) return;
  throw grant.refusal("lacks the audience durable_streams, which subscriptions need on every listener");
}

function underRoot(permission: Permission): Check {
  return (grant, exchange, { id }) => {
    requireAudience(grant);
    requireRoot(grant, permission, rootOf(exchange), id);
  };
}

const nameOf = ({ exchange, params }: SubscriptionCall): SubscriptionName => ({ root: rootOf(exchange), id: params.id });

function runner(call: SubscriptionCall): string {
  return subscriptionStreamName(nameOf(call));
}

/** Returns undefined if the request asks for all links. */
function readLinkPage({ limit, cursor, order, stream }: QueryValues<typeof PAGE_QUERY>): LinkPageRequest | undefined {
  if (limit === undefined && cursor === undefined && order === undefined && stream === undefined) return undefined;
  const page = readListPage({ limit: limit ?? "0", cursor: cursor ?? "" });
  if (order === "lag" && page.after !== null) {
    throw new PicoError("bad_request", "order=lag gives a single page; leave out either it or the cursor", { what: "cursor" });
  }
  return { ...page, order: order ?? "created", stream };
}

function documentOf(call: SubscriptionCall, description: SubscriptionDescription): Document<typeof SubscriptionPage> {
  const { subscriptions } = call.context;
  const { totals, next } = description;
  return {
    ...subscriptionDocument(description, subscriptions.ownUrl() ?? "", () => subscriptions.signingKey()),
    ...(totals !== undefined && { totals: { streams: totals.linkCount, pending_streams: totals.pendingCount, lag: totals.lag } }),
    ...(next !== undefined && { next: encodeCursor(next) }),
  };
}

const list = route({
  method: "GET",
  path: "/_sys/subscriptions",
  permission(grant) {
    requireAudience(grant);
    requireViewOfConsumers(grant);
  },
  summary: "List the subscriptions of all roots",
  description: "Returns one page of those whose root the token covers. Any node can respond.",
  query: { ...summaryQuery(SORT_KEYS), ...listQuery("Subscriptions", t.String()) },
  responses: {
    200: { description: "A page", schema: AllSubscriptions, example: { items: [{ root: "", id: "indexer" }] } },
    400: invalid("parameter cursor must be the next field of the previous response; it is x"),
  },
  async handle({ context: { clock, subscriptions }, exchange: { grant, request }, query }) {
    const page = readListPage(query());
    const isListed = ({ root }: SubscriptionName) => grant === null || mayViewConsumersUnder(grant, `${root}/`);
    const summarize = (name: SubscriptionName) => subscriptions.summarize(name);
    const sort = readSort(SORT_KEYS, query(), page);
    if (sort !== null) {
      const { key } = sort;
      const sorted = {
        items: await subscriptions.listAll(null, SORTED_ITEMS_MAX + 1, isListed),
        summarize,
        sortValueOf: (summary: SubscriptionSummary, { id }: SubscriptionName) => (key === "id" ? id : summary[key]),
        estimate: key === "id" ? estimateByName(({ id }: SubscriptionName) => id) : undefined,
      };
      return readSortedPage(clock, sorted, sort, request.signal);
    }
    const hasSummaries = query().summaries === "true";
    const limit = hasSummaries ? Math.min(page.limit, SUMMARIES_MAX) : page.limit;
    const found = await subscriptions.listAll(page.after, limit + 1, isListed);
    const items = found.slice(0, limit);
    const rows = hasSummaries && { rows: await summarizeEach(clock, items, summarize) };
    return { ...listDocument(items.map(subscriptionStreamName), found.length > limit), items, ...rows };
  },
});

const create = route({
  method: "PUT",
  path: "/_sys/subscriptions/{id}",
  permission: underRoot("create"),
  owner: runner,
  summary: "Create a subscription from the Pico listener",
  description: "Like `PUT /__ds/subscriptions/{id}`. Webhooks name the Durable Streams address of the node that runs it for callbacks.",
  query: PAGE_QUERY,
  body: { description: "The configuration. Only the webhook's URL can be changed later.", schema: NewSubscription, example: CONFIG },
  responses: {
    ...ON_OWNER,
    200: { description: "It exists with this configuration", schema: SubscriptionPage, example: SUBSCRIPTION },
    201: { description: "Created", schema: SubscriptionPage, example: SUBSCRIPTION },
    409: failure("It exists with another configuration", "conflict", 'subscription "indexer" exists with a different configuration'),
    413: failure("The body is larger than 2 MiB", "internal", "request body has 2097153 bytes, the limit is 2097152"),
    429: failure("Too many streams or subscriptions", "capacity_exceeded", "the subscription would name 10001 streams"),
  },
  async handle(call) {
    const config = readConfig(nameOf(call), await call.fields());
    if (config.delivery.type === "pull-wake") call.exchange.grant?.require("append", config.delivery.wakeStream);
    const description = await call.context.subscriptions.create(config, undefined, readLinkPage(call.query()));
    return call.respond(description.isNew ? 201 : 200, documentOf(call, description));
  },
});

const describe = route({
  method: "GET",
  path: "/_sys/subscriptions/{id}",
  permission: underRoot("view"),
  owner: runner,
  summary: "Describe a subscription from the Pico listener",
  description: "Returns the configuration, the state of delivery, and the cursor in each stream, or in one page of them.",
  query: PAGE_QUERY,
  responses: { ...ON_OWNER, 200: { description: "The subscription", schema: SubscriptionPage, example: SUBSCRIPTION }, 404: NOT_FOUND },
  handle: async (call) => documentOf(call, await call.context.subscriptions.describe(nameOf(call), readLinkPage(call.query()))),
});

const change = route({
  method: "PATCH",
  path: "/_sys/subscriptions/{id}",
  audit: (call) => subscriptionAct("change_webhook", nameOf(call)),
  permission: underRoot("create"),
  owner: runner,
  summary: "Change the URL of a subscription's webhook",
  description: "The cursors and any lease stay. A wake that has not been delivered goes to the new URL at once.",
  query: QUERY,
  body: { description: "The new URL.", schema: SubscriptionChange, example: { webhook: { url: "https://worker.example/hooks" } } },
  responses: { ...ON_OWNER, 204: { description: "The change is durable" }, 404: NOT_FOUND },
  async handle(call) {
    const { webhook } = await call.body();
    await call.context.subscriptions.setWebhookUrl(nameOf(call), readWebhookUrl(webhook.url), call.exchange.request.signal);
  },
});

const remove = route({
  method: "DELETE",
  path: "/_sys/subscriptions/{id}",
  audit: (call) => subscriptionAct("delete_subscription", nameOf(call)),
  permission: underRoot("delete"),
  owner: runner,
  summary: "Delete a subscription from the Pico listener",
  description: "Deletes the subscription and its cursors. Requests for a wake in progress then fail.",
  query: QUERY,
  responses: { ...ON_OWNER, 204: { description: "Deleted" }, 404: NOT_FOUND },
  async handle(call) {
    const name = nameOf(call);
    if (await call.context.subscriptions.delete(name)) return;
    throw new PicoError("not_found", `there is no subscription ${JSON.stringify(name.id)}`);
  },
});

export const SUBSCRIPTION_ADMIN_ROUTES: RouteFamily = { ...FAMILY, routes: [list, create, describe, change, remove] };
