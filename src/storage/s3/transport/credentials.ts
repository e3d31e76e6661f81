/**
 * Credentials from the standard chain: environment, profile, web identity, container and instance roles. Those with an
 * end are renewed five minutes before it, behind the back of whoever asks; old ones serve as long as they live. Those
 * without one serve until `forceRefresh`, which reads the profile's files again.
 */
import { defaultProvider } from "@aws-sdk/credential-provider-node";

export type Credentials = Awaited<ReturnType<ReturnType<typeof defaultProvider>>>;
export type CredentialProvider = (options?: { readonly forceRefresh?: boolean }) => Promise<Credentials>;

export function standardCredentials(): CredentialProvider {
  // `memoized` keeps the SDK's client from keeping what it was given once: it asks each time, as we do.
  return Object.assign(defaultProvider({ ignoreCache: true }), { memoized: true });
}
