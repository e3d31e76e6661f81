/**
 * What the dashboard needs to sign a user in. It comes from the node's own discovery, so the page calls nothing at the provider except
 * the endpoints that issue and revoke tokens.
 */
import { type OidcSettings, SIGN_IN_SCOPE_DEFAULT } from "../../../domain/auth/oidc-settings.ts";
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import type { JsonObject } from "../../../lib/encoding/json-value.ts";
import { endpointOf } from "./discovery.ts";
import type { ProviderKeys } from "./provider-keys.ts";

/** How long a request of the dashboard waits for the provider. */
export const PROVIDER_WAIT_MS = 2000;

/** The members of the discovery document that a public client needs. */
export interface ProviderMetadata {
  readonly issuer: string;
  readonly authorization_endpoint: string;
  readonly token_endpoint: string;
  readonly revocation_endpoint?: string;
  readonly authorization_response_iss_parameter_supported: boolean;
  readonly id_token_signing_alg_values_supported: string[];
}

export interface SignInDescription {
  readonly issuer: string;
  readonly clientId: string;
  readonly audience: string;
  readonly scope: string;
  readonly resource?: string;
  /** Null while the provider is down, or if it lacks an endpoint. */
  readonly metadata: ProviderMetadata | null;
}

export class DashboardSignIn {
  constructor(
    private readonly settings: OidcSettings & { readonly clientId: string },
    private readonly provider: Pick<ProviderKeys, "configuration" | "isFailing" | "refresh">,
    private readonly clock: Clock,
  ) {}

  /** The endpoints that the page calls. They are the last ones known, even while the provider is down. */
  get endpoints(): string[] {
    const metadata = this.#metadata;
    return [metadata?.token_endpoint, metadata?.revocation_endpoint].filter((url) => url !== undefined);
  }

  async describe(): Promise<SignInDescription> {
    await this.refresh();
    const { issuer, clientId, audience, scope = SIGN_IN_SCOPE_DEFAULT, resource } = this.settings;
    const metadata = this.provider.isFailing ? null : this.#metadata;
    return { issuer, clientId, audience, scope, ...(resource !== undefined && { resource }), metadata };
  }

  /** Asks the provider again unless that was done recently, and waits at most `PROVIDER_WAIT_MS`. */
  async refresh(): Promise<void> {
    await settlesWithin(this.clock, this.provider.refresh(), PROVIDER_WAIT_MS);
  }

  get #metadata(): ProviderMetadata | null {
    const { configuration } = this.provider;
    return configuration === null ? null : readProviderMetadata(configuration, this.settings.issuer);
  }
}

/** Returns null unless both endpoints are safe for a password or a code. */
export function readProviderMetadata(configuration: JsonObject, issuer: string): ProviderMetadata | null {
  const authorizationUrl = endpointOf(configuration.authorization_endpoint, issuer);
  const tokenUrl = endpointOf(configuration.token_endpoint, issuer);
  if (authorizationUrl === null || tokenUrl === null) return null;
  const revocationUrl = endpointOf(configuration.revocation_endpoint, issuer);
  const algorithms = configuration.id_token_signing_alg_values_supported;
  return {
    issuer,
    authorization_endpoint: authorizationUrl,
    token_endpoint: tokenUrl,
    ...(revocationUrl !== null && { revocation_endpoint: revocationUrl }),
    authorization_response_iss_parameter_supported: configuration.authorization_response_iss_parameter_supported === true,
    id_token_signing_alg_values_supported: Array.isArray(algorithms) ? algorithms.filter((name) => typeof name === "string") : ["RS256"],
  };
}
