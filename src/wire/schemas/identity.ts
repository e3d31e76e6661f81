/** The schemas of a token's scope, and of what a token learns about itself. */

import { Type as t } from "@sinclair/typebox";
import { basicScopeOf } from "../../domain/auth/basic-scope.ts";
import { ROLES } from "../../domain/auth/roles.ts";
import { AUDIENCES, PERMISSIONS, type Scope, STREAM_PERMISSIONS } from "../../domain/auth/scope.ts";
import { TOKEN_ID_BYTES_MAX } from "../../domain/auth/token-format.ts";
import { Nullable, OneOf } from "./parts.ts";
import { limitsSchema } from "./token-limits.ts";

/** The last millisecond that a `Date` can hold. */
const TIME_MS_MAX = 8.64e15;

const CLOSED = { additionalProperties: false } as const;

const choice = <Value extends string>(values: readonly Value[], description: string) => ({
  ...OneOf(values, description),
  error: `send one of ${values.join(", ")}`,
});

const Prefix = { prefix: t.String({ description: "Covers whole segments: `/users/1` covers `/users/1/a`, but not `/users/12`" }) };
const Exact = { exact: t.String() };
const StartsWith = { startsWith: t.String({ description: "Covers every name that begins with this text" }) };
const MATCHER_EXPECTED = 'send {"prefix": TEXT}, {"exact": TEXT} or {"startsWith": TEXT}';

const OwnOperations = {
  ops: t.Optional(
    t.Array(choice(STREAM_PERMISSIONS, "An operation"), {
      minItems: 1,
      description: "The operations on these streams, instead of those that the others share",
    }),
  ),
};

export const STREAM_MATCHER_KINDS = [
  t.Object({ ...Prefix, ...OwnOperations }, CLOSED),
  t.Object({ ...Exact, ...OwnOperations }, CLOSED),
  t.Object({ ...StartsWith, ...OwnOperations }, CLOSED),
] as const;
export const GROUP_MATCHER_KINDS = [t.Object(Prefix, CLOSED), t.Object(Exact, CLOSED), t.Object(StartsWith, CLOSED)] as const;

const StreamMatcher = t.Union([...STREAM_MATCHER_KINDS], {
  error: `${MATCHER_EXPECTED}, optionally with "ops": a list with at least one of ${STREAM_PERMISSIONS.join(", ")}`,
});
const GroupMatcher = t.Union([...GROUP_MATCHER_KINDS], { error: MATCHER_EXPECTED });
const IdMatcher = t.Union([t.Object({ prefix: t.String() }, CLOSED), t.Object(Exact, CLOSED)], {
  error: 'send {"prefix": TEXT} or {"exact": TEXT}',
});

const Flags = (read: string, write: string) =>
  t.Optional(
    t.Object({ read: t.Optional(t.Boolean({ description: read })), write: t.Optional(t.Boolean({ description: write })) }, CLOSED),
  );

export const ScopeSchema = t.Object(
  {
    streams: t.Optional(
      t.Array(StreamMatcher, { description: "The streams and topics that the token covers. An empty prefix matches all" }),
    ),
    consumerGroups: t.Optional(
      t.Array(GroupMatcher, {
        description:
          "The consumer groups that it may join, reset or delete, and the queues that it may use besides those whose names it covers. By default those of its issuer, or else any on its streams",
      }),
    ),
    tokens: t.Optional(
      t.Array(IdMatcher, { description: "The ids of the tokens that it may list, issue and revoke. A prefix of an id is plain text" }),
    ),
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
    description: "What a token may do. Whatever is missing is denied. Responses have every member but `consumerGroups` and `limits`",
  },
);

/** Released programs reject a scope with a member that they do not know, so responses must have any new one beside it. */
export const SHOWN_SCOPE = {
  scope: ScopeSchema,
  fullScope: t.Optional({
    ...ScopeSchema,
    $id: "FullScope",
    description:
      "The token's whole scope, if it has `consumerGroups`, or `startsWith` or `ops` in its streams. `scope` then has only the part that needs none of these",
  }),
  limits: t.Optional(limitsSchema("The scope's limits on each node, including inherited ones. Absent if there are none")),
};

const RightsOperations = { ops: t.Array(OneOf(STREAM_PERMISSIONS, "An operation")) };

export const StreamRightsSchema = t.Array(
  t.Union([
    t.Object({ ...Prefix, ...RightsOperations }),
    t.Object({ ...Exact, ...RightsOperations }),
    t.Object({ ...StartsWith, ...RightsOperations }),
  ]),
  { description: "Each entry of the scope's `streams`, with all operations on it, including those that a wider entry allows" },
);

export const RoleSchema = choice(ROLES, "The role that has exactly the token's operations. Absent if none has");

export const TokenId = t.String({ description: `The token's name, of 1 to ${TOKEN_ID_BYTES_MAX} bytes. It is not secret` });

export const IdentityResponse = t.Object(
  {
    auth: OneOf(["required", "off"], "Whether this node requires tokens"),
    id: Nullable(TokenId, "if auth is off"),
    subject: t.Optional(t.String({ description: "Who holds the token. Absent if it names nobody" })),
    user: t.Optional(
      t.String({ description: "The login, address or name of a provider's user, for display. Absent if their token has none" }),
    ),
    ...SHOWN_SCOPE,
    refusals: t.Optional(
      t.Record(t.String(), t.String(), {
        description:
          "Only from the admin API, on request. The requests to that listener which the token may not send for any stream, with the reasons. A word after the path names a variant that needs more",
      }),
    ),
    streamRights: t.Optional({ ...StreamRightsSchema, description: `Only with \`refusals\`. ${StreamRightsSchema.description}` }),
    isLimited: t.Optional(
      t.Boolean({ description: "Only with `refusals`. Whether the token sees only some streams, so that lists leave out the others" }),
    ),
    role: t.Optional({ ...RoleSchema, description: `Only with \`refusals\`. ${RoleSchema.description}` }),
    issuable: t.Optional(
      t.Object(
        {
          ops: t.Array(OneOf(PERMISSIONS, "An operation")),
          groups: t.Array(t.String({ description: "A flag, such as `stream.read`" })),
          roles: t.Array(OneOf(ROLES, "A role")),
        },
        { description: "Only with `refusals`. What the token may pass on to those that it issues, on at least some of its streams" },
      ),
    ),
  },
  { $id: "Identity" },
);

export const SCOPE_EXAMPLE: typeof ScopeSchema.static = {
  streams: [{ prefix: "/chat/" }],
  groups: { stream: { read: true, write: true } },
  audiences: ["pico", "durable_streams"],
};

export const IDENTITY_EXAMPLE = { auth: "required", id: "chat/backend", scope: SCOPE_EXAMPLE } as const;

export type ShownScope = Pick<typeof IdentityResponse.static, keyof typeof SHOWN_SCOPE>;

export function showScope({ limitedIssuers: _issuers, hasNarrowedPrefixes: _narrowed, limits, ...scope }: Scope): ShownScope {
  const basic = basicScopeOf(scope);
  // The schema's type has mutable lists.
  return { scope: basic, ...(basic !== scope && { fullScope: scope }), ...(limits && { limits }) } as ShownScope;
}
