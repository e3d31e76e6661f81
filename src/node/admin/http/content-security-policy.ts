/**
 * The Content-Security-Policy of the dashboard and the API explorer. They show stream names and records from users, so injected markup must
 * never run. They connect only to their own listener, and to the provider's endpoints for tokens.
 */

export function contentSecurityPolicy(providerEndpoints: readonly string[]): string {
  const connectSources = ["'self'", ...providerEndpoints.map(sourceOf)].join(" ");
  return `default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src 'self'; connect-src ${connectSources}; base-uri 'none'; form-action 'none'; frame-ancestors 'none'`;
}

/** A source has no query. The provider chose the URL, so it must not add a directive or a wildcard. */
function sourceOf(endpoint: string): string {
  const { origin, pathname } = new URL(endpoint);
  return (origin + pathname).replace(/[;,*']/g, (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`);
}
