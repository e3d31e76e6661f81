/** The bodies of the requests and responses under `/__ds`, errors included. Unknown fields of a request are ignored. */

import { Type as t } from "@sinclair/typebox";
import {
  STREAM_NAME_BYTES_MAX,
  SUBSCRIPTION_ID_BYTES_MAX,
  SUBSCRIPTION_LEASE_MS_DEFAULT,
  SUBSCRIPTION_LEASE_MS_MAX,
  SUBSCRIPTION_LEASE_MS_MIN,
} from "../../../domain/limits.ts";
import { controlUrl, linkDocument, relativePath } from "../../../services/subscriptions/documents.ts";
import type { SigningKey, SubscriptionDescription } from "../../../services/subscriptions/subscription-service.ts";
import { isText } from "../../../wire/json-object.ts";
import { formatTimestamp } from "../../../wire/rfc3339.ts";
import type { Document } from "../../../wire/schemas/parts.ts";
import { Count, Nullable } from "../../../wire/schemas/parts.ts";
import { Expecting, Omissible } from "../../../wire/schemas/read-value.ts";
import type { ErrorFormat } from "./framework/route.ts";
import { shownUrl } from "./webhook-url.ts";

const TEXT_BYTES_MAX = 4096;

const isName = (value: unknown) => isText(value, SUBSCRIPTION_ID_BYTES_MAX);
const Text = (description: string) => t.String({ description });
const Type = t.Union([t.Literal("webhook"), t.Literal("pull-wake")]);
const PATH = "the path of a stream, such as events/a";
const Paths = Expecting(
  'a list of paths, such as ["events/a"]',
  t.Array(Expecting(PATH, t.String({ minLength: 1 })), {
    description: "Paths of streams and topics, relative to the root. They need not exist",
  }),
);
const PATTERN = "A glob over relative paths: `*` matches one segment, and `**` any number";
const WAKE_STREAM = "For `pull-wake`: the stream that gets an event for each wake. You create it";
const LeaseTtl = t.Integer({
  minimum: SUBSCRIPTION_LEASE_MS_MIN,
  maximum: SUBSCRIPTION_LEASE_MS_MAX,
  description: `How long a worker keeps a wake without a request, by default ${SUBSCRIPTION_LEASE_MS_DEFAULT}`,
});
const OF_WAKE = "that of the webhook or the claim";
const WAKE = {
  wake_id: Expecting(OF_WAKE, Text("Identifies the wake"), isName),
  generation: Expecting(OF_WAKE, Count("Increases with every wake")),
};
const WEBHOOK = 'an object such as {"url": "https://worker.example/hooks"}';
const WebhookUrl = Expecting(
  `a URL of at most ${TEXT_BYTES_MAX} bytes`,
  Text("For `webhook`: HTTPS to a public address, or what `--webhook-allow` permits"),
  (value) => isText(value, TEXT_BYTES_MAX),
);

const Link = t.Object(
  {
    path: Text("Relative to the root, with `?partition=N` or `?segment=N` for a part of a topic"),
    link_type: t.Union([t.Literal("glob"), t.Literal("explicit")]),
    acked_offset: Text("The offset to read from"),
    tail_offset: Text("The end of the stream"),
    has_pending: t.Boolean(),
  },
  { $id: "SubscriptionLink" },
);

export const NewSubscription = t.Object(
  {
    type: Type,
    pattern: Omissible(
      Expecting(
        `a glob of at most ${STREAM_NAME_BYTES_MAX} bytes`,
        Text(`${PATTERN}. Required if there are no \`streams\``),
        (value) => value === "" || isText(value, STREAM_NAME_BYTES_MAX),
      ),
    ),
    streams: Omissible(Paths),
    webhook: Omissible(Expecting(WEBHOOK, t.Object({ url: WebhookUrl }))),
    wake_stream: Omissible(Expecting(PATH, Text(WAKE_STREAM))),
    lease_ttl_ms: Omissible(LeaseTtl),
    description: Omissible(
      Expecting(
        `a string of at most ${TEXT_BYTES_MAX} bytes`,
        t.String(),
        (value) => typeof value === "string" && Buffer.byteLength(value) <= TEXT_BYTES_MAX,
      ),
    ),
  },
  { $id: "NewSubscription" },
);

const Signing = t.Object({ alg: t.Literal("ed25519"), kid: t.String(), jwks_url: t.String() });

export const Subscription = t.Object(
  {
    id: t.String(),
    subscription_id: Text("The same as `id`"),
    type: Type,
    pattern: Nullable(Text(PATTERN), "if there is none"),
    streams: t.Array(Link),
    webhook: Nullable(
      t.Object(
        { url: Text("With `***` in place of any user, password and query"), signing: Signing },
        { description: "Where the wakes are sent" },
      ),
      "for `pull-wake`",
    ),
    wake_stream: Nullable(Text(WAKE_STREAM), "for a webhook"),
    lease_ttl_ms: LeaseTtl,
    created_at: Text("In RFC 3339 format"),
    status: t.Union([t.Literal("active"), t.Literal("failed")], {
      description: "`failed` while a failed delivery waits for its retry, or no worker makes progress",
    }),
    description: Nullable(Text("As given"), "if there is none"),
    last_error: Nullable(Text("Why the last delivery failed, or what prevents progress"), "unless `failed`"),
    next_attempt_at: Nullable(Text("In RFC 3339 format"), "unless `failed`"),
  },
  { $id: "Subscription" },
);

const Totals = t.Object(
  {
    streams: Count("All links. If there are more than 1,000, a stream may still count for a minute after it is deleted or unlinked"),
    pending_streams: Count("The links with new records"),
    lag: Count("The sum of their new records"),
  },
  { description: "On the first page" },
);

export const SubscriptionPage = t.Object(
  { ...Subscription.properties, totals: t.Optional(Totals), next: t.Optional(Text("The `cursor` of the next page")) },
  { $id: "SubscriptionPage" },
);

export const SubscriptionChange = t.Object(
  { webhook: Expecting(WEBHOOK, t.Object({ url: WebhookUrl }, { additionalProperties: false })) },
  { $id: "SubscriptionChange", additionalProperties: false },
);

export const SubscriptionList = t.Object({ items: t.Array(t.String()), next: t.Optional(Text("The `cursor` of the next page")) });
export const NewLinks = t.Object({ streams: Paths });
export const ClaimRequest = t.Object({
  worker: Expecting(
    `a name of 1 to ${SUBSCRIPTION_ID_BYTES_MAX} bytes`,
    t.String({ minLength: 1, description: "A name that other workers are shown" }),
    isName,
  ),
});
export const Claim = t.Object({ ...WAKE, token: Text("For `Authorization: Bearer`"), streams: t.Array(Link), lease_ttl_ms: LeaseTtl });
export const Release = t.Object(WAKE);

const Ack = t.Object({ stream: Text("The `path` of a link"), offset: Text("The offset at which the next read starts") });

export const Acks = t.Object(
  {
    ...WAKE,
    // `readAck` checks the items.
    acks: Omissible(Expecting('a list such as [{"stream": "events/a", "offset": "..."}]', t.Array(Ack), Array.isArray)),
    done: Omissible(t.Boolean({ description: "Ends the lease instead of extending it" })),
  },
  { $id: "SubscriptionAcks" },
);

export const Acknowledged = t.Object({ ok: t.Literal(true), next_wake: t.Boolean({ description: "Another wake follows" }) });
export const KeySet = t.Object({ keys: t.Array(t.Record(t.String(), t.String()), { description: "JSON Web Keys (RFC 8037)" }) });

const SubscriptionError = t.Object(
  {
    error: t.Object({
      code: t.String(),
      message: t.String(),
      current_holder: t.Optional(Text("For `ALREADY_CLAIMED`")),
      generation: t.Optional(Count("For `ALREADY_CLAIMED`")),
    }),
  },
  { $id: "SubscriptionError" },
);

/** An error for which the protocol has no code gets this server's, in upper case. */
export const SUBSCRIPTION_ERRORS: ErrorFormat = {
  schema: SubscriptionError,
  example: ({ code, message }) => ({ error: { code, message } }),
  render({ status, errorCode, code: wireCode, message, details }) {
    const fallback = errorCode === "bad_request" ? "INVALID_REQUEST" : (status === 413 ? errorCode : wireCode).toUpperCase();
    const code = details.subscriptionCode ?? fallback;
    const holder = code === "ALREADY_CLAIMED" ? { current_holder: details.holder, generation: details.generation } : {};
    return { status: code === "TOKEN_INVALID" ? 401 : status, document: { error: { code, message, ...holder } } };
  },
};

/** `signingKey` is called only for a webhook. */
export function subscriptionDocument(
  { config, createdAtMs, failure, links }: SubscriptionDescription,
  baseUrl: string,
  signingKey: () => SigningKey,
): Document<typeof Subscription> {
  const { root, id, delivery } = config;
  const signing = () => ({ alg: "ed25519" as const, kid: signingKey().kid, jwks_url: `${controlUrl(baseUrl, root)}/jwks.json` });
  return {
    id,
    subscription_id: id,
    type: delivery.type,
    pattern: config.pattern,
    streams: links.map((link) => linkDocument(root, link)),
    webhook: delivery.type === "webhook" ? { url: shownUrl(delivery.url), signing: signing() } : null,
    wake_stream: delivery.type === "pull-wake" ? relativePath(root, delivery.wakeStream) : null,
    lease_ttl_ms: config.leaseTtlMs,
    created_at: formatTimestamp(createdAtMs),
    status: failure === null ? "active" : "failed",
    description: config.description,
    last_error: failure?.message ?? null,
    next_attempt_at: failure === null ? null : formatTimestamp(failure.retryAtMs),
  };
}
