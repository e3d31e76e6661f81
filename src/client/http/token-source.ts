/** Holds the client's bearer token. A token function is called for the first request, and again only after a 401. */

import { HAS_ISOLATED_REQUESTS } from "../core/environment.ts";
import { unlessAborted } from "../core/errors/abort.ts";
import { isStreamError, StreamError } from "../core/errors/stream-error.ts";
import type { TokenProvider } from "../core/options.ts";

export class TokenSource {
  /** Null for a fixed token. */
  readonly #provide: TokenProvider | null;
  #token: string | null;
  /** The call in progress, which concurrent requests share. */
  #pending: Promise<string> | null = null;

  constructor(token: string | TokenProvider) {
    this.#provide = typeof token === "function" ? token : null;
    this.#token = typeof token === "function" ? null : token;
  }

  /** True if `current` would wait for the token function. */
  get isAwaited(): boolean {
    return this.#token === null;
  }

  /** Throws `unauthenticated` if the function fails, or `signal` aborts first. */
  async current(signal: AbortSignal): Promise<string> {
    if (this.#token !== null) return this.#token;
    if (HAS_ISOLATED_REQUESTS) {
      // A call that another request has made may never end.
      this.#token = await unlessAborted(this.#call(), signal, timedOut);
      return this.#token;
    }
    this.#pending ??= this.#call();
    const pending = this.#pending;
    try {
      const token = await unlessAborted(pending, signal, timedOut);
      if (this.#pending === pending) this.#token = token;
      return token;
    } finally {
      // After a failure or a timeout, the next request makes a new call.
      if (this.#pending === pending) this.#pending = null;
    }
  }

  /** Discards a token that got a 401. Returns true if there is now a different one to try. */
  async renew(rejected: string, signal: AbortSignal): Promise<boolean> {
    if (this.#provide === null) return false;
    if (this.#token === rejected) this.#token = null;
    return (await this.current(signal)) !== rejected;
  }

  async #call(): Promise<string> {
    let token: unknown;
    try {
      token = await this.#provide?.();
    } catch (error) {
      // The function usually calls a backend, whose short outage must not end a live read.
      const isRetryable = !isStreamError(error) || error.isRetryable;
      throw new StreamError("unauthenticated", "the token function failed; see this error's cause", { isRetryable, cause: error });
    }
    if (typeof token === "string" && token.trim() !== "") return token.trim();
    throw new StreamError("unauthenticated", "the token function did not return a token; return a non-empty string");
  }
}

function timedOut(): StreamError {
  return new StreamError("unauthenticated", "timed out waiting for the token function", { isRetryable: true });
}
