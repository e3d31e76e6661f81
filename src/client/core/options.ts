/** Options for a client and for a single call. */
import type { ClientSeams } from "./environment.ts";
import type { RetryOptions } from "./retry.ts";

/** Returns a bearer token, usually a short-lived one from your backend. */
export type TokenProvider = () => string | Promise<string>;

/** The options that `PicoClient` and `DurableStreamsClient` share. Only `url` is required. */
export interface ClientOptions {
  /**
   * The `http` or `https` URL of a stream listener. Include the path prefix if a proxy adds one.
   *
   * The client learns a cluster's other nodes from its first response, and goes on at one of them if its own is gone. To start while
   * a node is down, give several URLs, as an array or separated by commas.
   */
  readonly url: string | readonly string[];
  /**
   * Bearer token sent with every request, also to the nodes that the cluster names in a redirect or in its list. Use it only with
   * servers that you trust with that. It never goes from https to http, nor to the object store.
   *
   * A function is called for the first request, and its token is kept until a request gets a 401. It is then called again, and the
   * request is resent once with the new token.
   */
  readonly token?: string | TokenProvider | undefined;
  /**
   * Timeout for one attempt, in milliseconds. It restarts after each MiB of the response and also applies to long polls, which the
   * server ends after 25 s. A lower value detects a stalled node sooner but leaves less time to upload a batch.
   * @default 65000, but reads and a producer's requests first get 12 s and then 24 s, plus a poll's wait and time for the body
   */
  readonly timeoutMs?: number;
  /** An event stream that is silent for this many milliseconds counts as broken. @default 18000, or 45000 without retries */
  readonly silenceMs?: number;
  /** Retry limits. An append without a producer is retried only after a node has rejected it without storing anything. */
  readonly retry?: RetryOptions;
  /** Replacements for `fetch`, the clock or the random source. The defaults are the runtime's globals. */
  readonly seams?: Partial<ClientSeams>;
}

/** Options that every call accepts. */
export interface CallOptions {
  /**
   * Aborts the call, which rejects with the signal's reason. A request that was already sent may still take effect, so a reason that is
   * an error gets the fields of `AbortFacts`.
   */
  readonly signal?: AbortSignal;
}
