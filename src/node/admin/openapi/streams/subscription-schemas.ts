/** The bodies of the routes under `/__ds`, for the OpenAPI document. */
import { Type as t } from "@sinclair/typebox";
import { SUBSCRIPTION_LEASE_MS_DEFAULT, SUBSCRIPTION_LEASE_MS_MAX, SUBSCRIPTION_LEASE_MS_MIN } from "../../../../lib/limits.ts";
import { Count, Nullable } from "../../../../wire/schemas/parts.ts";

const Text = (description: string) => t.String({ description });
const Type = t.Union([t.Literal("webhook"), t.Literal("pull-wake")]);
const Paths = t.Array(t.String({ minLength: 1 }), {
  description: "Paths of streams and topics, relative to the root. They need not exist",
});
const PATTERN = "A glob over relative paths: `*` matches one segment, and `**` any number";
const WAKE_STREAM = "For `pull-wake`: the stream that gets an event for each wake. You create it";
const LeaseTtl = t.Integer({
  minimum: SUBSCRIPTION_LEASE_MS_MIN,
  maximum: SUBSCRIPTION_LEASE_MS_MAX,
  description: `How long a worker keeps a wake without a request, by default ${SUBSCRIPTION_LEASE_MS_DEFAULT}`,
});
const WAKE = { wake_id: Text("Identifies the wake"), generation: Count("Increases with every wake") };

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
    pattern: t.Optional(Text(`${PATTERN}. Required if there are no \`streams\``)),
    streams: t.Optional(Paths),
    webhook: t.Optional(t.Object({ url: Text("For `webhook`: HTTPS to a public address, or what `--webhook-allow` permits") })),
    wake_stream: t.Optional(Text(WAKE_STREAM)),
    lease_ttl_ms: t.Optional(LeaseTtl),
    description: t.Optional(t.String()),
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
    webhook: Nullable(t.Object({ url: t.String(), signing: Signing }), "for `pull-wake`"),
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

export const SubscriptionList = t.Object({ items: t.Array(t.String()), next: t.Optional(Text("The `cursor` of the next page")) });
export const NewLinks = t.Object({ streams: Paths });
export const ClaimRequest = t.Object({ worker: t.String({ minLength: 1, description: "A name that other workers are shown" }) });
export const Claim = t.Object({ ...WAKE, token: Text("For `Authorization: Bearer`"), streams: t.Array(Link), lease_ttl_ms: LeaseTtl });
export const Release = t.Object(WAKE);

export const Acks = t.Object(
  {
    ...WAKE,
    acks: t.Optional(t.Array(t.Object({ stream: Text("The `path` of a link"), offset: Text("The offset at which the next read starts") }))),
    done: t.Optional(t.Boolean({ description: "Ends the lease instead of extending it" })),
  },
  { $id: "SubscriptionAcks" },
);

export const Acknowledged = t.Object({ ok: t.Literal(true), next_wake: t.Boolean({ description: "Another wake follows" }) });
export const KeySet = t.Object({ keys: t.Array(t.Record(t.String(), t.String()), { description: "JSON Web Keys (RFC 8037)" }) });

export const SubscriptionError = t.Object(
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
