/**
 * Credentials from the standard AWS chain: environment, profile, web identity, container and instance roles. Expiring
 * credentials are refreshed in the background five minutes before they expire, and stay in use until then. Other credentials
 * are used until `forceRefresh`, which rereads the profile files.
 */
import { defaultProvider } from "@aws-sdk/credential-provider-node";

export type Credentials = Awaited<ReturnType<ReturnType<typeof defaultProvider>>>;
export type CredentialProvider = (options?: { readonly forceRefresh?: boolean }) => Promise<Credentials>;

export function standardCredentials(): CredentialProvider {
  // `memoized` stops the SDK client from caching credentials itself, so it calls the provider for every request, as we do.
  return Object.assign(defaultProvider({ ignoreCache: true }), { memoized: true });
}
