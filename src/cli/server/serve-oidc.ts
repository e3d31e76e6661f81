/** Reads the OpenID Connect flags of `pico serve`. */
import { isSecureUrl, type OidcSettings, ROLES_CLAIM_DEFAULT } from "../../domain/auth/oidc-settings.ts";
import { PicoError } from "../../lib/errors.ts";
import { type FlagValues, invalidFlagAddress, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";

const DISCOVERY_PATH = /\/\.well-known\/openid-configuration\/?$/;

/** Returns undefined if there is no issuer. Throws `settings`. */
export function readOidcSettings(values: FlagValues, isAuthRequired: boolean): OidcSettings | undefined {
  const issuer = values.text("--oidc-issuer");
  const audience = values.text("--oidc-audience");
  const roles = values.text("--oidc-roles");
  const clientId = values.text("--oidc-client-id");
  const scope = values.text("--oidc-scope");
  const resource = values.text("--oidc-resource");
  const ofDashboard = scope ?? resource;
  if (ofDashboard !== null && clientId === null) throw needs(ofDashboard, "--oidc-client-id, because only the dashboard's sign-in uses it");
  if (issuer === null) {
    const stray = audience ?? roles ?? clientId;
    if (stray !== null) throw needs(stray, "--oidc-issuer, the URL of the provider");
    return undefined;
  }
  if (!isAuthRequired) throw needs(issuer, "--auth required; without it, no request needs a token");
  if (audience === null) throw needs(issuer, "--oidc-audience; without it, the provider's tokens for other services would be valid here");
  return {
    issuer: parseIssuer(issuer),
    audience: parseName(audience),
    rolesClaim: roles === null ? ROLES_CLAIM_DEFAULT : parseName(roles),
    clientId: clientId === null ? null : parseName(clientId),
    ...(scope !== null && { scope: parseScope(scope) }),
    ...(resource !== null && { resource: parseResource(resource) }),
  };
}

/** The text is not normalized, because tokens must name the issuer exactly. */
function parseIssuer(given: RawValue): string {
  const url = URL.parse(given.text);
  if (url === null || !/^https?:\/\//.test(given.text) || url.username + url.password !== "" || /[?#\s]/.test(given.text)) {
    throw invalidFlagAddress(given, "is not an issuer; use a URL without a query, such as https://login.example.com/realms/main");
  }
  if (!isSecureUrl(url))
    throw invalidFlagAddress(given, "is not encrypted, so others could replace its keys; use https, or a loopback host");
  if (DISCOVERY_PATH.test(given.text)) throw invalidFlagAddress(given, 'is a discovery document; use the "issuer" that it contains');
  return given.text;
}

function parseName(given: RawValue): string {
  if (given.text === given.text.trim()) return given.text;
  throw invalidFlagValue(given, "has spaces around it; use the exact text that the provider has");
}

function parseScope(given: RawValue): string {
  const scopes = given.text.trim().split(/\s+/);
  if (scopes.includes("openid")) return scopes.join(" ");
  throw invalidFlagValue(given, 'lacks the scope openid; separate scopes by spaces, as in "openid offline_access"');
}

function parseResource(given: RawValue): string {
  if (URL.canParse(given.text) && !/[#\s]/.test(given.text)) return given.text;
  throw invalidFlagValue(given, "is not a resource; use an absolute URI without a fragment, such as https://pico.example.com");
}

function needs({ origin }: RawValue, what: string): PicoError {
  return new PicoError("settings", `${origin} needs ${what}`, { flag: origin });
}
