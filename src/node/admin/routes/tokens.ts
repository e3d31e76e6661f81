/** Lists, issues and revokes tokens. */

import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { RATE_LIMITED } from "../../../api/http/routes/framework/operation-spec.ts";
import { usersOfToken } from "../../../domain/auth/oidc-settings.ts";
import { roleOf, scopeOfRoleOn } from "../../../domain/auth/roles.ts";
import type { ScopeInput } from "../../../domain/auth/scope.ts";
import { hasOwnOperations } from "../../../domain/auth/scope-operations.ts";
import { streamRightsOf } from "../../../domain/auth/stream-rights.ts";
import { invalidBody, PicoError } from "../../../lib/errors.ts";
import type { TokenEntry } from "../../../metadata/state/entries.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { SCOPE_EXAMPLE, showScope } from "../../../wire/schemas/identity.ts";
import { exchangeOf, grantOf } from "../http/api-request.ts";
import { jsonBody } from "../http/json-body.ts";
import { adminResponse, listResponse } from "../http/responses.ts";
import { audits } from "../http/route-audit.ts";
import { requires } from "../http/route-permissions.ts";
import { BODY_TOO_LARGE, failure, unavailable } from "../openapi/error-responses.ts";
import { response } from "../schemas/response-schema.ts";
import { IssuedTokenResponse, IssueTokenRequest, TokenPreviewResponse, TokensResponse } from "../schemas/tokens.ts";
import type { AdminService } from "../service/admin-service.ts";

const TOKEN_EXAMPLE = { id: "chat/backend", scope: SCOPE_EXAMPLE, createdAtMs: 1_760_000_000_000 };

const UNAVAILABLE = unavailable("This node is not serving, or the database does not respond");

const INVALID_SCOPE = failure(
  "The body is invalid, the scope would allow nothing, or an entry of its streams gives less than a wider one",
  "scope has no audience",
);
const ID_TAKEN = failure("A token has this id", 'token "chat/backend" exists; revoke it first, or choose another id');

const NEW_TOKEN_BODY = jsonBody(IssueTokenRequest, {
  description: "The id and the scope of the new token",
  example: { id: TOKEN_EXAMPLE.id, scope: SCOPE_EXAMPLE },
  ifEmpty: { send: '{"id": ID, "scope": SCOPE}' },
});

const TokenParams = t.Object({ id: t.String({ description: "The token's id. It may contain slashes.", examples: ["chat/backend"] }) });

export function tokenRoutes(source: AdminService) {
  return new Elysia({ tags: ["Tokens"] })
    .get(
      "/admin/tokens",
      async ({ request }) => {
        const tokens = await source.loadedNode().tokens.list(grantOf(request));
        const describe = (token: TokenEntry): (typeof TokensResponse.static.tokens)[number] => {
          const { id, scope, createdAtMs, issuedBy } = token;
          const countsAgainst = scope.limitedIssuers?.map((issuer) => issuer.id);
          const usage = source.tokenUsage(token);
          const role = roleOf(scope);
          const signIn = source.hasProvider ? usersOfToken(id) : null;
          return {
            id,
            ...showScope(scope),
            ...(hasOwnOperations(scope) && { streamRights: streamRightsOf(scope) }),
            ...(role !== null && { role }),
            ...(signIn !== null && { signIn }),
            createdAtMs,
            issuedBy,
            ...(countsAgainst && { countsAgainst }),
            ...(usage && { usage }),
          };
        };
        return listResponse(exchangeOf(request), "tokens", tokens, describe);
      },
      {
        ...requires("list_tokens"),
        response: {
          200: response(TokensResponse, "The tokens, by id", { count: 1, tokens: [{ ...TOKEN_EXAMPLE, issuedBy: "root" }] }),
          503: unavailable("The metadata is not loaded yet"),
        },
        detail: {
          summary: "List tokens",
          description: "Lists the tokens whose ids the caller's scope covers, without their secrets, and what each has used on this node.",
        },
      },
    )
    .post(
      "/admin/tokens",
      async ({ request, body, status }) => {
        const issued = await source.change(({ tokens }) => tokens.issue(grantOf(request), body.id, scopeInputOf(body)));
        return status(201, { ...issued, ...showScope(issued.scope) });
      },
      {
        ...requires("issue_token"),
        ...audits("issue_token", ({ body }: { body: { id: string } }) => body.id),
        ...NEW_TOKEN_BODY,
        response: {
          201: response(IssuedTokenResponse, "The new token", { ...TOKEN_EXAMPLE, token: "Y2hhdC9iYWNrZW5k.SECRET" }),
          400: INVALID_SCOPE,
          409: ID_TAKEN,
          413: BODY_TOO_LARGE,
          429: failure(
            `${RATE_LIMITED.description}. Also if the cluster has as many tokens as it can store`,
            "the cluster has reached its limit of tokens",
          ),
          503: UNAVAILABLE,
        },
        detail: {
          summary: "Issue a token",
          description:
            "The scope must lie within the caller's. The token is valid on every node at once. It can be issued before auth is turned on.",
        },
      },
    )
    .post(
      "/admin/token-preview",
      ({ request, body }) => {
        const scope = source.loadedNode().tokens.preview(grantOf(request), body.id, scopeInputOf(body));
        const role = roleOf(scope);
        return { id: body.id, ...showScope(scope), ...(role !== null && { role }), streamRights: streamRightsOf(scope) };
      },
      {
        ...requires("issue_token"),
        ...NEW_TOKEN_BODY,
        response: {
          200: response(TokenPreviewResponse, "What the token would allow", {
            id: TOKEN_EXAMPLE.id,
            scope: SCOPE_EXAMPLE,
            streamRights: [{ prefix: "/chat/", ops: ["read", "head", "list", "create", "append", "trim", "close", "delete", "view"] }],
          }),
          400: INVALID_SCOPE,
          409: ID_TAKEN,
          413: BODY_TOO_LARGE,
          503: unavailable("The metadata is not loaded yet"),
        },
        detail: {
          summary: "Preview a token",
          description: "Checks a request to issue a token, and lists each of its streams with the operations on it. It issues nothing.",
        },
      },
    )
    .delete(
      "/admin/tokens/:id",
      async ({ request, params }) => {
        const id = decodeId(params.id);
        await source.change(({ tokens }) => tokens.revoke(grantOf(request), id));
        return adminResponse(exchangeOf(request), 204, null, {});
      },
      {
        ...requires("revoke_token"),
        ...audits("revoke_token", ({ params }: { params: { id: string } }) => decodeId(params.id)),
        params: TokenParams,
        response: {
          204: t.Void({ description: "The token is revoked" }),
          400: failure("The id is not valid percent-encoded text", 'token id "%zz" has a malformed percent escape'),
          404: failure("No token has this id", 'token "chat/backend" not found'),
          409: failure("The token was issued again meanwhile", 'token "chat/backend" was issued again meanwhile'),
          503: UNAVAILABLE,
        },
        detail: {
          summary: "Revoke a token",
          description:
            "Within a second, every node rejects the token and what it has signed, and ends their live reads. Tokens that it has issued stay.",
        },
      },
    );
}

function scopeInputOf({ scope, role, limits }: typeof IssueTokenRequest.static): ScopeInput {
  const limited = limits === undefined ? scope : { ...scope, limits: { ...limits, ...scope.limits } };
  if (role === undefined) return limited;
  const given = (["groups", "ops", "tokens"] as const).find((member) => scope[member] !== undefined);
  if (given !== undefined) throw invalidBody(`the role ${role} sets the scope's ${given}; leave out one of the two`);
  return { ...limited, ...scopeOfRoleOn(role, scope.streams ?? []) };
}

function decodeId(raw: string): string {
  try {
    return decodeURIComponent(raw);
  } catch (error) {
    throw new PicoError(
      "bad_request",
      `token id ${quoteInput(raw)} has a malformed percent escape; write a % as %25`,
      { what: "path" },
      error,
    );
  }
}
