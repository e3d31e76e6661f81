/** The token that this tab sends. It is kept in session storage, so it outlasts a reload but not the tab. */

const STORAGE_KEY = "pico-admin-token";

/** Dispatches `change` when the user logs in or out, or the node starts to demand a token. */
class Session extends EventTarget {
  token = readStored();
  /** True while the node demands a token that this tab does not have. */
  isLocked = false;
  /** Why the last token stopped working, or null. */
  rejection = null;

  logIn(token) {
    this.#change(token, null);
  }

  logOut() {
    this.#change(null, null);
  }

  /** Handles a 401 response. One for an earlier token is ignored. */
  reject(sentToken, reason) {
    if (!this.isLocked && sentToken === this.token) this.#change(null, sentToken === null ? null : reason);
  }

  #change(token, rejection) {
    this.token = token;
    this.isLocked = token === null;
    this.rejection = rejection;
    try {
      if (token === null) sessionStorage.removeItem(STORAGE_KEY);
      else sessionStorage.setItem(STORAGE_KEY, token);
    } catch {
      // Storage is blocked, so the token lasts only until a reload.
    }
    this.dispatchEvent(new Event("change"));
  }
}

function readStored() {
  try {
    return sessionStorage.getItem(STORAGE_KEY);
  } catch {
    return null;
  }
}

export const session = new Session();
