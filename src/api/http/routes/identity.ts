/** `GET /_sys/identity`, in both protocols: tells a caller what its own token allows. The admin API responds with the same document. */
import { ROOT_SCOPE } from "../../../domain/auth/scope.ts";
import type { Grant } from "../../../services/auth/grant.ts";
import { IDENTITY_EXAMPLE, IdentityResponse, showScope } from "../../../wire/schemas/identity.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";

const FAMILY = { listeners: ["pico", "durableStreams"], parameters: {} } as const;

/** `grant` is null if auth is off. */
export function describeIdentity(grant: Grant | null): typeof IdentityResponse.static {
  return {
    auth: grant === null ? "off" : "required",
    id: grant?.token?.id ?? null,
    ...(grant?.subject != null && { subject: grant.subject }),
    ...(grant?.user?.name != null && { user: grant.user.name }),
    ...showScope(grant?.scope ?? ROOT_SCOPE),
  };
}

const identity = routeOf(FAMILY)({
  method: "GET",
  path: "/_sys/identity",
  // Any token may ask about itself.
  permission: () => {},
  summary: "Get the caller's own token",
  description: "Returns the token's id, subject, scope and expiry. Without auth, everything is allowed.",
  responses: { 200: { description: "The caller", schema: IdentityResponse, example: IDENTITY_EXAMPLE } },
  handle: ({ exchange }) => describeIdentity(exchange.grant),
});

export const IDENTITY_ROUTES: RouteFamily = { ...FAMILY, routes: [identity] };
