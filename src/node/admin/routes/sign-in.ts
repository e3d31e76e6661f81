/** Tells the dashboard's login page whether and how to sign in with an OpenID Connect provider. */
import { Type as t } from "@sinclair/typebox";
import { Elysia } from "elysia";
import { Nullable } from "../../../wire/schemas/parts.ts";
import { requires } from "../http/route-permissions.ts";
import { response } from "../schemas/response-schema.ts";
import type { AdminService } from "../service/admin-service.ts";

const ProviderMetadata = t.Object(
  {
    issuer: t.String({ description: "The provider's name for itself" }),
    authorization_endpoint: t.String({ description: "The login page" }),
    token_endpoint: t.String({ description: "Exchanges a code or a refresh token for an access token" }),
    revocation_endpoint: t.Optional(t.String({ description: "Revokes a refresh token. Absent if the provider has no such endpoint" })),
    authorization_response_iss_parameter_supported: t.Boolean({ description: "Whether a response must have the parameter `iss`" }),
    id_token_signing_alg_values_supported: t.Array(t.String(), { description: "The algorithms that an ID token may have" }),
  },
  { description: "A part of the provider's discovery document" },
);

const Provider = t.Object(
  {
    issuer: t.String({ description: "`--oidc-issuer`" }),
    clientId: t.String({ description: "`--oidc-client-id`" }),
    audience: t.String({ description: "`--oidc-audience`" }),
    scope: t.String({ description: "`--oidc-scope`" }),
    resource: t.Optional(t.String({ description: "`--oidc-resource`. Absent without that flag" })),
    metadata: Nullable(ProviderMetadata, "while the provider is down, or if it lacks a secure endpoint"),
  },
  { description: "The provider, and the dashboard's client there" },
);

const SignInResponse = t.Object({ provider: Nullable(Provider, "without `--oidc-client-id`") }, { $id: "SignIn" });

export function signInRoutes(source: AdminService) {
  return new Elysia({ tags: ["Tokens"] }).get("/admin/sign-in", async () => ({ provider: await source.signIn() }), {
    ...requires("open"),
    response: { 200: response(SignInResponse, "How to sign in", { provider: null }) },
    detail: {
      summary: "Get the dashboard's OpenID Connect provider",
      description: "The login page starts a sign-in with this. It waits at most 2 s for the provider.",
    },
  });
}
