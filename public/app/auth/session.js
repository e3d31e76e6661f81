/**
 * The token that this tab sends. It is kept in session storage, so it outlasts a reload but not the tab. A provider's token is
 * renewed while the tab is in use, if the provider has given a refresh token.
 */
import { refreshTokens, revokeRefreshToken } from "./provider.js";

const TOKEN_KEY = "pico-admin-token";
const RENEWAL_KEY = "pico-admin-renewal";
const RENEWAL_RETRY_MS = 10_000;

/** Dispatches `change` when the user logs in or out, or the node starts to demand a token. A renewal is not a change. */
class Session extends EventTarget {
  token = readStored(TOKEN_KEY);
  /** True while the node demands a token that this tab does not have. */
  isLocked = false;
  /** Why the last token stopped working, or null. */
  rejection = null;
  /** Tells one user from another, whatever their current token. Null until the node has said who it is. */
  user = null;
  /** The provider, if the tab's last page was left during a renewal, so that the next refresh token never arrived. Otherwise null. */
  interruptedProvider = null;

  /** `{ provider, refreshToken, scope, dueAtMs }`, or null. */
  #renewal = null;
  /** The renewal that is in progress. It resolves to its error, or to null. */
  #renewing = null;
  /** The token that the last renewal has replaced. */
  #replacedToken;
  /** The renewal whose refresh token has been sent, without a response from the provider. */
  #unansweredRenewal = null;

  constructor() {
    super();
    // A duplicated tab gets a copy of the storage, and a provider ends the sign-in if a refresh token is used twice. So that token
    // is in the storage only during a reload.
    const handed = JSON.parse(readStored(RENEWAL_KEY));
    if (handed?.refreshToken === null) this.interruptedProvider = handed.provider;
    else this.#renewal = handed;
    store(RENEWAL_KEY, null);
    addEventListener("pagehide", () => this.#handOver());
    addEventListener("pageshow", reloadIfRestored);
  }

  /** Leaves the session to the tab's next page. The browser may keep this page alive for Back, so it must hold no token. */
  #handOver() {
    // A refresh token without a response may be spent. Some browsers fail a request as soon as the user starts to leave.
    const spent = this.#unansweredRenewal === this.#renewal && { refreshToken: null };
    if (this.#renewal !== null) store(RENEWAL_KEY, JSON.stringify({ ...this.#renewal, ...spent }));
    this.token = null;
    this.#renewal = null;
    this.isLocked = true;
  }

  /** Takes the response from `/admin/identity`, and dispatches `identify`. A provider's user may get another role, and so another id. */
  identify({ id, subject }) {
    this.user = JSON.stringify(subject ? { subject } : { id });
    this.dispatchEvent(new Event("identify"));
  }

  logIn(token, renewal = null) {
    this.#change(token, renewal, null);
  }

  /** Dispatches `logout` as well. The tab is logged out at once, and the promise rejects if the provider fails to revoke the refresh token. */
  async logOut() {
    const renewal = this.#renewal;
    this.dispatchEvent(new Event("logout"));
    this.lock();
    if (renewal !== null) await revokeRefreshToken(renewal);
  }

  lock() {
    this.#change(null, null, null);
  }

  /** Handles a 401 response. One for an earlier token is ignored. */
  reject(sentToken, reason) {
    if (!this.isLocked && sentToken === this.token) this.#change(null, null, sentToken === null ? null : reason);
  }

  /** Renews a token that will expire soon. Meanwhile, requests go on with it. */
  renewIfDue() {
    const dueAtMs = this.#renewal?.dueAtMs ?? Infinity;
    if (Date.now() >= dueAtMs) void this.#renew();
  }

  /** Returns the token with which to repeat a request that got 401, or null. Ends the session if the renewal fails. */
  async replacementFor(sentToken) {
    if (this.#renewal !== null && sentToken === this.token) {
      const error = await this.#renew();
      if (error !== null) this.reject(sentToken, `the sign-in could not be renewed. ${error.message}`);
    }
    return sentToken === this.#replacedToken ? this.token : null;
  }

  #renew() {
    this.#renewing ??= this.#requestRenewal(this.#renewal);
    return this.#renewing;
  }

  async #requestRenewal(used) {
    this.#unansweredRenewal = used;
    const { token, renewal, error = null } = await refreshTokens(used).catch((error) => ({ error }));
    // The user has logged out or left the page meanwhile.
    if (this.#renewal !== used) return null;
    this.#renewing = null;
    if (error === null) {
      this.#replacedToken = this.token;
      this.#keep(token, renewal);
    } else {
      if (typeof error.cause?.error === "string") this.#unansweredRenewal = null;
      used.dueAtMs = Date.now() + RENEWAL_RETRY_MS;
    }
    return error;
  }

  #change(token, renewal, rejection) {
    this.#keep(token, renewal);
    this.#renewing = null;
    this.#replacedToken = undefined;
    this.isLocked = token === null;
    this.rejection = rejection;
    this.dispatchEvent(new Event("change"));
  }

  #keep(token, renewal) {
    this.token = token;
    this.#renewal = renewal;
    store(TOKEN_KEY, token);
  }
}

/** A page from the back/forward cache still shows what an earlier session could see, and the user may have logged out since. */
function reloadIfRestored({ persisted }) {
  if (!persisted) return;
  document.documentElement.style.display = "none";
  location.reload();
}

function readStored(key) {
  try {
    return sessionStorage.getItem(key);
  } catch {
    return null;
  }
}

function store(key, text) {
  try {
    if (text === null) sessionStorage.removeItem(key);
    else sessionStorage.setItem(key, text);
  } catch {
    // Storage is blocked, so the token lasts only until a reload.
  }
}

export const session = new Session();
