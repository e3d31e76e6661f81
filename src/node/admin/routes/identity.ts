/** Tells a caller what its own token allows. */
import { Type as t } from "@sinclair/typebox";
import { type AnyElysia, Elysia } from "elysia";
import { describeIdentity } from "../../../api/http/routes/identity.ts";
import { findRefusals, picoChecks, type RequestCheck } from "../../../api/http/routes/refusals.ts";
import { queryOf } from "../../../api/http/server/exchange.ts";
import { roleOf } from "../../../domain/auth/roles.ts";
import { ROOT_SCOPE } from "../../../domain/auth/scope.ts";
import { streamRightsOf } from "../../../domain/auth/stream-rights.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { issuableOf } from "../../../services/auth/issuable.ts";
import { IDENTITY_EXAMPLE, IdentityResponse } from "../../../wire/schemas/identity.ts";
import { OneOf } from "../../../wire/schemas/parts.ts";
import { exchangeOf, grantOf } from "../http/api-request.ts";
import { PICO_PATH } from "../http/pico-mount.ts";
import { checkRoute, permissionsOf, requires } from "../http/route-permissions.ts";
import { failure } from "../openapi/error-responses.ts";
import { response } from "../schemas/response-schema.ts";

const IdentityQuery = t.Object({
  refusals: t.Optional({
    ...OneOf(["true", "false"], "Whether to list the requests that the token may not send."),
    error: "send true or false",
  }),
});

/** `allRoutes` returns the whole admin API, of which this route is a part. */
export function identityRoutes(allRoutes: () => AnyElysia) {
  return new Elysia({ tags: ["Tokens"] }).get(
    "/admin/identity",
    ({ request, query }) => {
      const grant = grantOf(request);
      const identity = describeIdentity(grant);
      if (query.refusals !== "true") return identity;
      const checks = grant === null ? [] : [...adminChecks(grant, allRoutes()), ...picoChecks(grant, PICO_PATH)];
      const isLimited = grant !== null && (grant.isConfined || (grant.allowsSomewhere("view") && !grant.allowsUnder("view", "/")));
      const scope = grant?.scope ?? ROOT_SCOPE;
      const role = roleOf(scope);
      const rights = { streamRights: streamRightsOf(scope), issuable: issuableOf(scope), ...(role !== null && { role }) };
      return { ...identity, refusals: findRefusals(checks), ...rights, isLimited };
    },
    {
      ...requires("any"),
      query: IdentityQuery,
      transform(context) {
        context.query = queryOf(exchangeOf(context.request)).pick(Object.keys(IdentityQuery.properties));
      },
      response: {
        200: response(IdentityResponse, "The caller", IDENTITY_EXAMPLE),
        400: failure("`refusals` is invalid", 'refusals of the query is "yes": send true or false'),
      },
      detail: {
        summary: "Get the caller's own token",
        description: "Any token with the audience `admin` may ask. Without auth, everything is allowed.",
      },
    },
  );
}

function adminChecks(grant: Grant, routes: AnyElysia): Pick<RequestCheck, "request" | "run">[] {
  return Array.from(permissionsOf(routes), ([route, need]) => {
    const request = route.replace(/:(\w+)/g, "{$1}").replace("*", "{name}");
    return { request, run: () => checkRoute(route, need, grant) };
  });
}
