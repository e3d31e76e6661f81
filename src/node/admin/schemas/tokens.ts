/** The schemas of the routes about tokens. */

import { Type as t } from "@sinclair/typebox";
import { AUDIENCES, PERMISSIONS } from "../../../domain/auth/scope.ts";
import { TOKEN_ID_BYTES_MAX } from "../../../domain/auth/token-format.ts";
import { Count, Nullable, OneOf, Timestamp } from "../../../wire/schemas/parts.ts";
import { limitsSchema } from "../../../wire/schemas/token-limits.ts";

/** The last millisecond that a `Date` can hold. */
const TIME_MS_MAX = 8.64e15;

const CLOSED = { additionalProperties: false } as const;

const Matcher = t.Union([t.Object({ prefix: t.String() }, CLOSED), t.Object({ exact: t.String() }, CLOSED)], {
  error: 'send {"prefix": TEXT} or {"exact": TEXT}',
});

const choice = <Value extends string>(values: readonly Value[], description: string) => ({
  ...OneOf(values, description),
  error: `send one of ${values.join(", ")}`,
});

const Flags = (read: string, write: string) =>
  t.Optional(
    t.Object({ read: t.Optional(t.Boolean({ description: read })), write: t.Optional(t.Boolean({ description: write })) }, CLOSED),
  );

export const ScopeSchema = t.Object(
  {
    streams: t.Optional(t.Array(Matcher, { description: "The streams and topics that the token covers. An empty prefix matches all" })),
    tokens: t.Optional(t.Array(Matcher, { description: "The ids of the tokens that it may list, issue and revoke" })),
    groups: t.Optional(
      t.Object(
        {
          stream: Flags("read, head and list", "create, append, trim, close and delete"),
          tokens: Flags("list_tokens", "issue_token and revoke_token"),
          admin: Flags("cluster_read, node_read and stream_inspect", "transfer_stream and update_node_slots"),
        },
        { ...CLOSED, description: "Each flag allows a group of operations" },
      ),
    ),
    ops: t.Optional(t.Array(choice(PERMISSIONS, "An operation"), { description: "Further operations" })),
    audiences: t.Optional(t.Array(choice(AUDIENCES, "A listener"), { description: "The listeners at which the token is valid" })),
    autoPrefixStreams: t.Optional(t.Boolean({ description: "Stream names are relative to the only prefix in `streams`" })),
    expiresAtMs: t.Optional(
      t.Union([t.Integer({ minimum: 0, maximum: TIME_MS_MAX }), t.Null()], {
        description: "When the token expires, in Unix milliseconds; null for never",
        error: "send Unix milliseconds, or null",
      }),
    ),
    limits: t.Optional(limitsSchema("Limits on each node. The token inherits those of its issuer, and counts against them too")),
  },
  {
    ...CLOSED,
    $id: "Scope",
    description: "What a token may do. Whatever is missing is denied. Responses have every member but `limits`, which is beside the scope",
  },
);

/** Released programs reject a scope with a member that they do not know, so responses must have any new one beside it. */
const SHOWN_SCOPE = {
  scope: ScopeSchema,
  limits: t.Optional(limitsSchema("The scope's limits on each node, including inherited ones. Absent if there are none")),
};

const TokenId = t.String({ description: `The token's name, of 1 to ${TOKEN_ID_BYTES_MAX} bytes. It is not secret` });

export const IssueTokenRequest = t.Object({
  id: TokenId,
  scope: ScopeSchema,
  limits: t.Optional(limitsSchema("Limits beside the scope, as a listed token has them. A limit in the scope overrides the one here")),
});

export const IssuedTokenResponse = t.Object(
  {
    id: TokenId,
    token: t.String({ description: "The credential. It is shown only here" }),
    ...SHOWN_SCOPE,
    createdAtMs: Timestamp("When it was issued"),
  },
  { $id: "IssuedToken" },
);

const Usage = t.Object(
  {
    requests: Count("Requests admitted"),
    appendBytes: Count("Bytes of appends, of reserved payloads, and of the ticks that this node has sent for the token's schedules"),
    readBytes: Count("Bytes of reads"),
    limitedRequests: Count("Requests that a limit rejected or throttled"),
    connections: Count("Requests, live reads and Kafka connections that are open now"),
  },
  {
    description: "Totals on this node since it started, including the tokens that count against this one. Absent if there has been no use",
  },
);

export const TokensResponse = t.Object(
  {
    count: Count("Tokens listed"),
    tokens: t.Array(
      t.Object({
        id: TokenId,
        ...SHOWN_SCOPE,
        createdAtMs: Timestamp("When it was issued"),
        issuedBy: t.String({ description: "Id of the issuing token. Empty for a first token, and for one issued without auth" }),
        countsAgainst: t.Optional(t.Array(t.String(), { description: "Ids of the issuers whose limits it shares, nearest first" })),
        usage: t.Optional(Usage),
      }),
    ),
  },
  { $id: "Tokens" },
);

export const IdentityResponse = t.Object(
  {
    auth: OneOf(["required", "off"], "Whether this node requires tokens"),
    id: Nullable(TokenId, "if auth is off"),
    ...SHOWN_SCOPE,
  },
  { $id: "Identity" },
);
