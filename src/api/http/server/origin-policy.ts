/**
 * Decides which web pages may use a listener, which has no authentication. Only requests from browsers are checked; curl,
 * servers and our own clients are not.
 *
 * A request with `Origin` or `Sec-Fetch-Site` must come from an allowed origin *and* name an allowed host. The first rule
 * blocks cross-origin pages. The second blocks a page whose host name was made to resolve to this machine (DNS rebinding).
 *
 * Over plain HTTP, the same-origin reads of such a page have neither header. They are recognized by other headers that browsers
 * send, and only their host is checked. The origin is never compared with `Host`, which the page controls.
 *
 * An `<img>`, a `<video>` and a link send no `Origin`. On the stream listeners, `isEmbeddingAllowed` decides about such reads.
 */

export interface OriginPolicy {
  /** True if the allowed origins include `*`. */
  readonly isEveryOriginAllowed: boolean;
  /** Allowed origins, in lower case and in the form of an `Origin` header. */
  readonly origins: ReadonlySet<string>;
  /** The flag that adds origins, for error messages. */
  readonly originFlag: string;
  /** True if the allowed hosts include `*`. */
  readonly isEveryHostAllowed: boolean;
  /** Host names without port, lower case. */
  readonly hosts: ReadonlySet<string>;
  /** Absent if no other page may embed this listener's responses. */
  readonly embedding?: { readonly isAuthRequired: boolean };
}

export interface OriginSettings {
  /** The flag that `corsOrigins` comes from, which depends on the listener. */
  readonly originFlag: "--cors-origin" | "--admin-cors-origin";
  readonly corsOrigins: readonly string[];
  /** From `--allowed-host`. Ports are ignored. */
  readonly allowedHosts: readonly string[];
  /** The advertised URLs of this node's listeners. Their origins and hosts are allowed. */
  readonly advertisedUrls: readonly string[];
}

/** The parts of a request that the policy checks. A field is undefined if its header is absent. */
export interface OriginInfo {
  readonly origin: string | undefined;
  readonly fetchSite: string | undefined;
  /** True if a browser sent the request, even if it has neither `Origin` nor `Sec-Fetch-Site`. */
  readonly isUnmarkedBrowser: boolean;
  /** The request's host and port, or null if it has none. */
  readonly authority: string | null;
  /** True for a read that passes without an origin; see `isEmbeddingAllowed`. @default false */
  readonly isEmbeddable?: boolean;
}

export type OriginCheckResult =
  /** `allowOrigin` is the value for `Access-Control-Allow-Origin`, or null if the request has no origin. */
  { readonly isAllowed: true; readonly allowOrigin: string | null } | { readonly isAllowed: false; readonly reason: string };

export const ALLOWED_WITHOUT_CORS: OriginCheckResult = { isAllowed: true, allowOrigin: null };

const HOST_NOT_ALLOWED: OriginCheckResult = { isAllowed: false, reason: "host is not allowed; add it with --allowed-host" };

export function makeOriginPolicy(settings: OriginSettings): OriginPolicy {
  const advertised = settings.advertisedUrls.map((url) => URL.parse(url)).filter((url) => url !== null);
  return {
    isEveryOriginAllowed: settings.corsOrigins.includes("*"),
    origins: new Set([...settings.corsOrigins.map(normalizeOrigin), ...advertised.map((url) => url.origin)]),
    isEveryHostAllowed: settings.allowedHosts.includes("*"),
    originFlag: settings.originFlag,
    hosts: new Set([...settings.allowedHosts.map(hostOf), ...advertised.map((url) => hostOf(url.host))]),
  };
}

export function checkOrigin(policy: OriginPolicy, claim: OriginInfo): OriginCheckResult {
  const { origin, fetchSite, isUnmarkedBrowser, authority } = claim;
  const isMarked = origin !== undefined || fetchSite !== undefined;
  if (!isMarked && (!isUnmarkedBrowser || isAddress(authority))) return ALLOWED_WITHOUT_CORS;
  if (!isHostAllowed(policy, authority)) return HOST_NOT_ALLOWED;
  if (!isMarked) return ALLOWED_WITHOUT_CORS;
  if (origin !== undefined) {
    if (policy.isEveryOriginAllowed) return { isAllowed: true, allowOrigin: "*" };
    if (isOriginAllowed(policy, origin)) return { isAllowed: true, allowOrigin: origin };
    return { isAllowed: false, reason: `origin is not allowed; add it with ${policy.originFlag}` };
  }
  // Without `Origin`, allow only a navigation by the user or a same-origin page. Anything else comes from another site.
  const isOwn = fetchSite === "same-origin" || fetchSite === "none" || policy.isEveryOriginAllowed || claim.isEmbeddable === true;
  if (isOwn) return ALLOWED_WITHOUT_CORS;
  const remedy =
    policy.embedding === undefined ? "" : `; sign the URL, or add the page's origin with ${policy.originFlag} and let it send Referer`;
  return { isAllowed: false, reason: `cross-origin request without an Origin header is not allowed${remedy}` };
}

/**
 * Decides about a read without `Origin`. A page can omit `Referer` but cannot forge it, so it identifies an allowed page. A token in the
 * URL is a permission that the page was given, unlike the browser's access to this host; it counts only if the listener verifies it.
 */
export function isEmbeddingAllowed(policy: OriginPolicy, referer: string | undefined, hasToken: boolean): boolean {
  if (policy.embedding === undefined) return false;
  if (policy.isEveryOriginAllowed || (hasToken && policy.embedding.isAuthRequired)) return true;
  const origin = referer === undefined ? undefined : URL.parse(referer)?.origin;
  return origin !== undefined && origin !== "null" && isOriginAllowed(policy, origin);
}

function isOriginAllowed(policy: OriginPolicy, origin: string): boolean {
  if (policy.origins.has(origin.toLowerCase())) return true;
  const url = URL.parse(origin);
  if (url === null || (url.protocol !== "http:" && url.protocol !== "https:")) return false;
  return url.origin === origin.toLowerCase() && isLoopbackHost(hostOf(url.host));
}

function isHostAllowed(policy: OriginPolicy, authority: string | null): boolean {
  if (policy.isEveryHostAllowed) return true;
  if (authority === null) return false;
  const host = hostOf(authority);
  return isLoopbackHost(host) || policy.hosts.has(host);
}

/** True for an IP address, which, unlike a host name, cannot be rebound. */
function isAddress(authority: string | null): boolean {
  return authority !== null && (authority.startsWith("[") || /^\d{1,3}(\.\d{1,3}){3}(:|$)/.test(authority));
}

/** True for `localhost`, its subdomains, 127.0.0.0/8 and ::1, which always refer to the local machine. */
export function isLoopbackHost(host: string): boolean {
  if (host === "localhost" || host.endsWith(".localhost") || host === "[::1]") return true;
  return /^127\.\d{1,3}\.\d{1,3}\.\d{1,3}$/.test(host);
}

/** Returns the host of an authority in lower case, without port or trailing dot. Keeps the brackets of an IPv6 address. */
function hostOf(authority: string): string {
  const lower = authority.toLowerCase();
  const end = lower.startsWith("[") ? lower.indexOf("]") + 1 : lower.indexOf(":");
  const host = end > 0 ? lower.slice(0, end) : lower;
  return host.endsWith(".") ? host.slice(0, -1) : host;
}

/** An operator may write a trailing slash or a default port. */
function normalizeOrigin(origin: string): string {
  const url = URL.parse(origin);
  return url === null || url.origin === "null" ? origin.toLowerCase() : url.origin;
}
