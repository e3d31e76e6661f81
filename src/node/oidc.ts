/** Assembles the support for an OpenID Connect provider. Only a node that has one imports this file. */
import { type OidcSettings, USER_TOKEN_BYTES_MAX } from "../domain/auth/oidc-settings.ts";
import { providerConnection } from "../io/provider-connection.ts";
import { setRequestHeaderLimit } from "../io/request-header-limit.ts";
import { KIB } from "../lib/units.ts";
import { DashboardSignIn } from "../services/auth/oidc/dashboard-sign-in.ts";
import { OidcUsers } from "../services/auth/oidc/oidc-users.ts";
import { ProviderKeys, type ProviderKeysDeps } from "../services/auth/oidc/provider-keys.ts";
import { checkUserScope } from "../services/auth/oidc/user-scope.ts";
import type { Users, UsersHost } from "../services/auth/users.ts";

/** What a request's line and headers may have on any node. A user's token comes on top of that. */
const USUAL_HEADER_BYTES_MAX = 16 * KIB;

export interface Oidc {
  readonly keys: ProviderKeys;
  /** Undefined without a client id. */
  readonly signIn: DashboardSignIn | undefined;
  readonly checkUserScope: typeof checkUserScope;
  readonly createUsers: (host: UsersHost) => Users;
}

/** Begins to fetch the provider's keys, and does not wait for them. Call it before any listener starts. */
export function startOidc(settings: OidcSettings, deps: Omit<ProviderKeysDeps, "connection">): Oidc {
  setRequestHeaderLimit(USUAL_HEADER_BYTES_MAX + USER_TOKEN_BYTES_MAX);
  const keys = new ProviderKeys(settings.issuer, { ...deps, connection: providerConnection });
  void keys.refresh();
  const { clientId } = settings;
  const signIn = clientId === null ? undefined : new DashboardSignIn({ ...settings, clientId }, keys, deps.clock);
  return { keys, signIn, checkUserScope, createUsers: (host) => new OidcUsers(settings, keys, host) };
}
