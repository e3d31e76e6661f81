/** The schemas of the routes about tokens. */

import { Type as t } from "@sinclair/typebox";
import { RoleSchema, ScopeSchema, SHOWN_SCOPE, StreamRightsSchema, TokenId } from "../../../wire/schemas/identity.ts";
import { Count, Nullable, Timestamp } from "../../../wire/schemas/parts.ts";
import { limitsSchema } from "../../../wire/schemas/token-limits.ts";

export const IssueTokenRequest = t.Object({
  id: TokenId,
  scope: ScopeSchema,
  role: t.Optional({
    ...RoleSchema,
    description: "Gives the scope the `groups`, `ops` and `tokens` of this role. It must have none itself",
  }),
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

export const TokenPreviewResponse = t.Object(
  { id: TokenId, ...SHOWN_SCOPE, role: t.Optional(RoleSchema), streamRights: StreamRightsSchema },
  { $id: "TokenPreview" },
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
        streamRights: t.Optional({
          ...StreamRightsSchema,
          description: `${StreamRightsSchema.description}. Absent if no entry has operations of its own`,
        }),
        role: t.Optional(RoleSchema),
        signIn: t.Optional(
          t.Object(
            { role: Nullable(t.String({ description: "The role at the provider" }), "for the users who have no role with a token") },
            { description: "Present if users of this node's OpenID Connect provider get their rights from this token" },
          ),
        ),
        createdAtMs: Timestamp("When it was issued"),
        issuedBy: t.String({ description: "Id of the issuing token. Empty for a first token, and for one issued without auth" }),
        countsAgainst: t.Optional(t.Array(t.String(), { description: "Ids of the issuers whose limits it shares, nearest first" })),
        usage: t.Optional(Usage),
      }),
    ),
  },
  { $id: "Tokens" },
);
