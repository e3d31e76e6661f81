/**
 * The dashboard as a public client of an OpenID Connect provider: the authorization code flow with PKCE, and refresh tokens.
 * `provider` is the field of that name from `/admin/sign-in`. Every error has a message for the user.
 */
import { nodeNowMs } from "../node-clock.js";

const TIMEOUT_MS = 10_000;
/** A token is renewed this long before it expires, or else after half of its life. */
const RENEWAL_LEAD_MS = 60_000;

class SignInError extends Error {}

/** Returns the `url` of the provider's login page, and the `attempt` that `redeemCode` needs afterwards. `prompt` may be null. */
export async function prepareAuthorization(provider, prompt) {
  const oauth = await loadLibrary();
  const attempt = {
    provider,
    prompt,
    redirectUri: `${location.origin}/`,
    state: oauth.generateRandomState(),
    nonce: oauth.generateRandomNonce(),
    verifier: oauth.generateRandomCodeVerifier(),
  };
  const parameters = {
    response_type: "code",
    client_id: provider.clientId,
    redirect_uri: attempt.redirectUri,
    scope: provider.scope,
    // Without it, Auth0 issues an opaque token. Other providers ignore it.
    audience: provider.audience,
    ...resourceOf(provider),
    state: attempt.state,
    nonce: attempt.nonce,
    code_challenge: await oauth.calculatePKCECodeChallenge(attempt.verifier),
    code_challenge_method: "S256",
    ...(prompt !== null && { prompt }),
  };
  const url = new URL(provider.metadata.authorization_endpoint);
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value);
  return { url, attempt };
}

/** Checks the parameters with which the provider has sent the user back, and returns `{ token, renewal }`. */
export function redeemCode({ provider, redirectUri, state, nonce, verifier }, parameters) {
  return requestTokens(provider, async (oauth, client, options) => {
    const { metadata } = provider;
    const checked = oauth.validateAuthResponse(metadata, client, parameters, state);
    const request = { ...options, additionalParameters: resourceOf(provider) };
    const response = await oauth.authorizationCodeGrantRequest(metadata, client, oauth.None(), checked, redirectUri, verifier, request);
    const tokens = await oauth.processAuthorizationCodeResponse(metadata, client, response, { expectedNonce: nonce });
    // A response may leave out the scope if it is the requested one.
    return { ...tokens, scope: tokens.scope || provider.scope };
  });
}

/** Returns `{ token, renewal }`. It names the `scope` that the sign-in was granted, because Entra cannot always tell the API without it. */
export function refreshTokens({ provider, refreshToken, scope = provider.scope }) {
  return requestTokens(provider, async (oauth, client, options) => {
    const refresh = async (parameters) => {
      const request = { ...options, additionalParameters: { ...resourceOf(provider), ...parameters } };
      const response = await oauth.refreshTokenGrantRequest(provider.metadata, client, oauth.None(), refreshToken, request);
      return oauth.processRefreshTokenResponse(provider.metadata, client, response);
    };
    const tokens = await refresh({ scope }).catch((error) => {
      // The provider has granted less than was requested, without saying so.
      if (error.error === "invalid_scope") return refresh({});
      throw error;
    });
    // A provider that sends no new refresh token accepts the old one again.
    return { refresh_token: refreshToken, ...tokens, scope };
  });
}

/** RFC 8707 puts the parameter into the request for a code, and into each request for a token. */
function resourceOf({ resource }) {
  return resource === undefined ? {} : { resource };
}

/** Does nothing if the provider has no endpoint for that. */
export async function revokeRefreshToken({ provider, refreshToken }) {
  const { metadata } = provider;
  if (metadata.revocation_endpoint === undefined) return;
  await callProvider(provider, async (oauth, client, options) => {
    // The user may close the tab right after logging out.
    const fetchPastClose = (url, request) => fetchFromProvider(url, { ...request, keepalive: true });
    const revocation = { ...options, [oauth.customFetch]: fetchPastClose, additionalParameters: { token_type_hint: "refresh_token" } };
    await oauth.processRevocationResponse(await oauth.revocationRequest(metadata, client, oauth.None(), refreshToken, revocation));
  });
}

/** Any response will do. The page's policy lets it reach only the endpoints for tokens. */
export async function checkReachable({ metadata }) {
  await fetchFromProvider(metadata.token_endpoint, { method: "HEAD", mode: "no-cors" });
}

async function callProvider(provider, request) {
  const oauth = await loadLibrary();
  // The times in an ID token are checked, and the browser's clock may be minutes off.
  const client = { client_id: provider.clientId, [oauth.clockSkew]: Math.round((nodeNowMs() - Date.now()) / 1000) };
  // The node has checked the endpoint, and allows plain HTTP only on loopback.
  const options = { [oauth.allowInsecureRequests]: true, [oauth.customFetch]: fetchFromProvider };
  try {
    return await request(oauth, client, options);
  } catch (error) {
    throw error instanceof SignInError ? error : new SignInError(describeFailure(error), { cause: error });
  }
}

async function requestTokens(provider, request) {
  const { access_token: token, refresh_token: refreshToken, expires_in: lifeSeconds, scope } = await callProvider(provider, request);
  if (token.split(".").length !== 3) {
    throw new SignInError(
      `The provider issued an opaque access token, which the node cannot verify. Set it up to issue a signed JWT for the audience "${provider.audience}".`,
    );
  }
  return { token, renewal: refreshToken === undefined ? null : { provider, refreshToken, scope, dueAtMs: renewalTime(lifeSeconds) } };
}

/** Returns null if the token's life is unknown. It is then renewed after a 401. */
function renewalTime(lifeSeconds) {
  if (lifeSeconds === undefined) return null;
  const lifeMs = lifeSeconds * 1000;
  return Date.now() + Math.max(lifeMs - RENEWAL_LEAD_MS, lifeMs / 2);
}

async function fetchFromProvider(url, options) {
  try {
    return await fetch(url, { ...options, signal: AbortSignal.timeout(TIMEOUT_MS) });
  } catch (error) {
    // A browser does not tell a script which of the two it is.
    const message = `The provider did not respond at ${url}. It is down, or does not allow requests from the origin ${location.origin}.`;
    throw new SignInError(message, { cause: error });
  }
}

/** `error.error` is the OAuth error code, if the provider has sent one. */
function describeFailure(error) {
  if (typeof error.error !== "string") return `The provider's response is invalid: ${error.message}.`;
  const reason = error.error_description ? `${error.error_description} (${error.error})` : error.error;
  if (error.error === "access_denied") return `The sign-in was cancelled, or the provider denied it: ${reason}.`;
  return `The provider rejected the request: ${reason}.`;
}

async function loadLibrary() {
  try {
    return await import("/oauth4webapi/index.js");
  } catch (error) {
    throw new SignInError("The code for signing in could not be loaded from the node. Reload the page.", { cause: error });
  }
}
