/**
 * Sends the user to the provider's login page, and back to the page that they had asked for. Only a click starts that, or the loss of
 * a refresh token in a reload.
 */
import { errorMessage, RequestError, sendForJson } from "../requests.js";
import { checkToken } from "./api.js";
import { checkReachable, prepareAuthorization, redeemCode } from "./provider.js";
import { session } from "./session.js";

/** In session storage, while the user is at the provider. */
const ATTEMPT_KEY = "pico-sign-in";
/**
 * In local storage, after a logout or a rejected user. The provider may still have a session, and would sign the same user in without
 * a question. So the next sign-in, in any tab, makes it ask.
 */
const MUST_AUTHENTICATE_KEY = "pico-must-authenticate";

/** In local storage from when the user is asked for consent until that brings a refresh token. So a user who declines is asked once. */
const SKIPS_CONSENT_KEY = "pico-skips-consent";

const EXPLORER_PATH = "/docs";

/** Resolves to the message if the sign-in that led to this page fails. Null if there is none, or the login page has taken it. */
let outcome = null;

/** Returns null if the node has no sign-in. */
export async function findProvider(signal) {
  return (await sendForJson("/admin/sign-in", { signal, token: null })).value.provider;
}

/** Returns why the user cannot sign in now, or null. */
export function obstacleTo(provider) {
  if (provider === null) return "This node no longer has a sign-in. Log in with a token.";
  if (crypto.subtle === undefined) {
    return "Signing in needs HTTPS, because browsers provide no cryptography to pages on plain HTTP. Open the dashboard by HTTPS or on localhost, or log in with a token.";
  }
  if (provider.metadata === null) {
    return `The provider at ${provider.issuer} is down, or the node cannot use it; pico doctor shows the cause. Try again in a minute, or log in with a token.`;
  }
  return null;
}

export async function startSignIn() {
  const provider = await findProvider();
  const obstacle = obstacleTo(provider);
  if (obstacle !== null) throw new Error(obstacle);
  await goToProvider(provider, hasFlag(MUST_AUTHENTICATE_KEY) ? "login" : null);
}

async function goToProvider(provider, prompt, { replacesPage = false } = {}) {
  const { url, attempt } = await prepareAuthorization(provider, prompt);
  try {
    sessionStorage.setItem(ATTEMPT_KEY, JSON.stringify({ ...attempt, path: location.pathname, hash: location.hash }));
  } catch (error) {
    throw new Error("Signing in needs the browser's storage. Allow it for this site, or log in with a token.", { cause: error });
  }
  if (replacesPage) location.replace(url);
  else location.assign(url);
}

/** Rejects if the provider is down, because the browser would replace the dashboard by its error page. */
async function signInAgain(provider) {
  await checkReachable(provider);
  await goToProvider(provider, null, { replacesPage: true });
}

/** Call it before the first page is shown. If the URL has a provider's response, removes that and finishes the sign-in. */
export function wireSignIn() {
  session.addEventListener("logout", () => setFlag(MUST_AUTHENTICATE_KEY, true));
  // A provider that still knows the user sends them back without a question. Until then, or if that fails, the old token applies.
  if (session.interruptedProvider !== null) signInAgain(session.interruptedProvider).catch(() => {});
  const parameters = new URLSearchParams(location.search);
  if (!parameters.has("code") && !parameters.has("error")) return;
  const attempt = takeAttempt(parameters.get("state"));
  history.replaceState(null, "", location.pathname + (attempt === null || isFromExplorer(attempt) ? "" : attempt.hash));
  if (attempt !== null) {
    const earlierToken = attempt.prompt === "consent" ? session.token : null;
    session.lock();
    outcome = finishSignIn(attempt, parameters, earlierToken);
  } else if (session.token === null) {
    // Anyone can write such a URL, so none of its text is shown.
    outcome = Promise.resolve("That sign-in was not started in this tab, or has been used already. Sign in again.");
  }
}

export function takeSignInOutcome() {
  const taken = outcome;
  outcome = null;
  return taken;
}

/** `earlierToken` is that of the sign-in before the user was asked for consent. It applies if they decline. */
async function finishSignIn(attempt, parameters, earlierToken) {
  try {
    // The response tells the node's time, against which the provider's tokens are checked.
    await findProvider();
    const { token, renewal } = await redeemCode(attempt, parameters).catch((error) => {
      if (earlierToken === null) throw error;
      return { token: earlierToken, renewal: null };
    });
    await checkToken(token);
    setFlag(MUST_AUTHENTICATE_KEY, false);
    // This comes first, because the user may leave the page that asks for consent.
    session.logIn(token, renewal);
    if (renewal !== null) setFlag(SKIPS_CONSENT_KEY, false);
    else if (needsConsent(attempt)) {
      setFlag(SKIPS_CONSENT_KEY, true);
      await goToProvider(attempt.provider, "consent");
      return "";
    }
    if (isFromExplorer(attempt)) location.replace(EXPLORER_PATH + attempt.hash);
    return "";
  } catch (error) {
    if (!(error instanceof RequestError) || ![401, 403].includes(error.status)) return errorMessage(error);
    setFlag(MUST_AUTHENTICATE_KEY, true);
    return `You have signed in, but have no access to this dashboard: ${error.message}. Tell an administrator, or sign in as another user.`;
  }
}

/**
 * A strict provider ignores `offline_access` without `prompt=consent` (OpenID Connect Core, section 11). That is sent only after a
 * sign-in has brought no refresh token, because Entra responds to it by demanding an administrator wherever users may not consent.
 */
function needsConsent({ provider, prompt }) {
  return prompt !== "consent" && !hasFlag(SKIPS_CONSENT_KEY) && provider.scope.split(" ").includes("offline_access");
}

function isFromExplorer({ path = "/" }) {
  return path.startsWith(EXPLORER_PATH);
}

/** Returns null unless this tab has started a sign-in with that state. Each attempt is returned once. */
function takeAttempt(state) {
  try {
    const attempt = JSON.parse(sessionStorage.getItem(ATTEMPT_KEY));
    if (attempt === null || attempt.state !== state) return null;
    sessionStorage.removeItem(ATTEMPT_KEY);
    return attempt;
  } catch {
    return null;
  }
}

/** If storage is blocked, every flag counts as set. So the provider is always made to ask who the user is. */
function hasFlag(key) {
  try {
    return localStorage.getItem(key) !== null;
  } catch {
    return true;
  }
}

function setFlag(key, isSet) {
  try {
    if (isSet) localStorage.setItem(key, "true");
    else localStorage.removeItem(key);
  } catch {
    // Storage is blocked.
  }
}
