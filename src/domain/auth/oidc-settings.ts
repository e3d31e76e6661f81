/** The OpenID Connect provider whose access tokens a node accepts. All nodes of a cluster have the same settings. */
import { KIB } from "../../lib/units.ts";

/** Enough for about a thousand roles. */
export const USER_TOKEN_BYTES_MAX = 64 * KIB;
export const ROLES_CLAIM_DEFAULT = "groups";
/** Without `offline_access`, for which Keycloak would issue a refresh token that outlives the user's session. */
export const SIGN_IN_SCOPE_DEFAULT = "openid";
/** The stored token with this id gives its scope to users without a role, and `oidc/ROLE` to those with one. */
export const USERS_TOKEN_ID = "oidc";
export const ROLE_ID_PREFIX = `${USERS_TOKEN_ID}/`;

/** Says which of a provider's users a stored token is for, or returns null if it is for none. A `role` of null stands for all others. */
export function usersOfToken(id: string): { readonly role: string | null } | null {
  if (id === USERS_TOKEN_ID) return { role: null };
  return id.startsWith(ROLE_ID_PREFIX) ? { role: id.slice(ROLE_ID_PREFIX.length) } : null;
}

export interface OidcSettings {
  /** Exactly as in the claim `iss`, with any trailing slash. */
  readonly issuer: string;
  /** The claim `aud` must contain it. */
  readonly audience: string;
  /** The name of the claim that has a user's roles, or else a dotted path to it. */
  readonly rolesClaim: string;
  /** The public client with which the dashboard signs in. Null if it does not. */
  readonly clientId: string | null;
  /** The OAuth scopes that the dashboard asks for, separated by spaces. */
  readonly scope?: string;
  /** The resource indicator (RFC 8707) that the dashboard sends. Some providers need it, and others reject it. */
  readonly resource?: string;
}

/** Whether nobody on the network can read or change what a URL serves: it has HTTPS, or HTTP on loopback. */
export function isSecureUrl({ protocol, hostname }: URL): boolean {
  return protocol === "https:" || (protocol === "http:" && /^(localhost|\[::1\]|127(\.\d+){3})$/.test(hostname));
}
