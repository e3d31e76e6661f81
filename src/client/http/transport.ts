/**
 * The HTTP layer of both protocols: single attempts, redirects and retries.
 *
 * - A cluster redirects to the stream's owner. This file follows `307` and `308` itself, up to `CLIENT_HOPS_MAX` times, because
 *   `fetch` drops the token on a cross-origin redirect.
 * - After a 401, a request is sent once more if the token function has a new token. The rejected request had no effect.
 * - After a 429 for a limit of the token, any request waits and is sent again. That does not count as another attempt.
 * - Requests go to the node that `KnownNodes` has chosen. One that could not be sent there goes to the next choice in the same attempt.
 * - Only idempotent requests are retried here. For any other request, a lost response is an `unknown_outcome`.
 */

import { parseRetryAfter } from "../../lib/encoding/retry-after.ts";
import { redactUrl } from "../../lib/plain-text.ts";
import { KIB, MIB } from "../../lib/units.ts";
import { LIMIT_HEADER } from "../../wire/header-names.ts";
import { checkTimeout } from "../core/arguments/numbers.ts";
import { Deadline, TimedOut } from "../core/async/deadline.ts";
import { type ClientSeams, type Fetch, globalSeams, IS_BROWSER } from "../core/environment.ts";
import { explainReason } from "../core/errors/abort.ts";
import { isStreamError, StreamError } from "../core/errors/stream-error.ts";
import { CLIENT_RESPONSE_BYTES_MAX, CLIENT_SILENCE_MS, CLIENT_SILENCE_WITHOUT_RETRIES_MS, CLIENT_TIMEOUT_MS } from "../core/limits.ts";
import type { ClientOptions } from "../core/options.ts";
import { allowsRetries, FAILOVER_RETRY, RetryBudget, type RetryOptions } from "../core/retry.ts";
import { KnownNodes } from "../nodes/known-nodes.ts";
import { isDowngrade, parseServerUrl, parseServerUrls, prefixOf } from "../nodes/server-urls.ts";
import { describeFailure, isNeverSent } from "./fetch-failure.ts";
import { FirstContact } from "./first-contact.ts";
import { waitingForLimits } from "./limit-wait.ts";
import { withPriority } from "./priority-fetch.ts";
import { discard, readBody, readBodyPrefix } from "./response-body.ts";
import { isHarmlessIfLate, pollMsOf, ShortTimeouts } from "./short-timeouts.ts";
import { TokenSource } from "./token-source.ts";
import { hideUrlSecrets, removeAccessToken, withoutUrlSecrets } from "./url-secrets.ts";

/** Any token may read it. */
export const IDENTITY_PATH = "/_sys/identity";

/** Maximum number of `307` and `308` redirects per request. */
const CLIENT_HOPS_MAX = 5;
/** How much of an error response's body is read. */
const CLIENT_ERROR_BYTES_MAX = 64 * KIB;
/** A short timeout restarts each time that this much of the response has arrived. */
const SHORT_TIMEOUT_PROGRESS_BYTES = 16 * KIB;

/** Shared, so that all clients of a process share their connections. */
const defaultFetch = /* @__PURE__ */ withPriority((url, init) => globalSeams.fetch(url, init));

export interface HttpRequest {
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "PATCH" | "DELETE";
  /** Path and query, relative to the client's URL. */
  readonly path: string;
  /** A node's URL, to use in place of the current one while that node is known to be in the cluster. */
  readonly address?: string | undefined;
  readonly headers?: Readonly<Record<string, string | undefined>>;
  readonly body?: Uint8Array<ArrayBuffer> | undefined;
  /** True if the request is idempotent, and so safe to retry. */
  readonly isRepeatable: boolean;
  /** Keeps Bun from resending a `PUT` or `DELETE` by itself, for a caller that makes a check before each retry. @default false */
  readonly needsNewConnection?: boolean;
  /** A redirect leads to the object store, which must not get the token. @default false */
  readonly mayLeaveCluster?: boolean;
  /** After a 401, the request is sent again with a new token. @default true */
  readonly mayRenewToken?: boolean;
  /** Replaces the client's timeout in `attempt`. */
  readonly timeoutMs?: number;
  /** Gives the request a short first timeout, as `GET`, `HEAD` and a producer's requests always have. @default false */
  readonly mayArriveLate?: boolean;
  /** How long the request asks the server to wait. A short timeout is that much longer. */
  readonly waitMs?: number;
  /** What to do if the request is not repeatable and its response is lost. @default the advice for an append */
  readonly lostResponseAdvice?: string;
  /** The request keeps a lease or a session alive. @default false */
  readonly isUrgent?: boolean;
  /** The pauses at a limit of the token grow, because many such requests may wait there for a long time. @default false */
  readonly backsOffAtLimit?: boolean;
  /** `attempt` sends the request through this, and does so again after each wait for a limit. */
  readonly gate?: RequestGate | undefined;
  /** @default CLIENT_RESPONSE_BYTES_MAX */
  readonly responseBytesMax?: number;
  readonly signal?: AbortSignal | undefined;
}

/** Decides when a request is sent, and sees how it ends. */
export interface RequestGate {
  pass<T>(send: () => Promise<T>, signal: AbortSignal | undefined): Promise<T>;
}

/** A successful response with its complete body. */
export interface HttpResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly body: Uint8Array;
  readonly isRedirected: boolean;
  /** The last URL that was requested. It does not show a redirect that a browser has followed by itself. */
  readonly url: string;
}

/** A successful response whose body is read incrementally. */
export interface StreamingResponse {
  readonly headers: Headers;
  /** Returns the next chunk, or null at the end. Rejects if the connection breaks or is silent for too long. */
  read(): Promise<Uint8Array | null>;
  /** Closes the connection. */
  close(): void;
}

/** An error response, which each protocol converts to a `StreamError`. */
export interface ErrorResponse {
  readonly request: HttpRequest;
  /** The origin of the server that responded. */
  readonly address: string;
  readonly status: number;
  readonly headers: Headers;
  /** The start of the body. */
  readonly text: string;
  /** The delay requested by `Retry-After`. */
  readonly retryAfterMs: number | undefined;
}

/** How far one attempt has come. */
interface Trail {
  /** Each URL that it has requested, or is about to. */
  readonly urls: string[];
  /** True once the request may have left, and false again after a response that shows that it had no effect. */
  isSent: boolean;
  /** True if Bun may have sent it twice. */
  mayBeResent: boolean;
  /** The node that it has reached last, or null outside the cluster. */
  address: string | null;
  /** Ends the watch for a freeze of that node. */
  unwatch: (() => void) | null;
}

/** Lets several transports share what they know about a cluster. */
export interface SharedNodes {
  /** By the URLs that were given. */
  readonly knownNodes: Map<string, KnownNodes>;
}

const REDIRECTS: readonly number[] = [307, 308];
const UNAVAILABLE_STATUSES: readonly number[] = [502, 503, 504];
/** After a redirect between two other origins, a browser sends `Origin: null` (Fetch standard). */
const REDIRECT_ADVICE = "after a redirect; a web page can follow it only to a server started with --cors-origin '*'";

export class Transport {
  /** The first URL that was given, without a trailing slash. Requests go to `address`. */
  readonly base: string;
  /** All URLs that were given, with commas between them. */
  readonly givenUrls: string;
  /** The path of the base URL, which precedes every stream name. */
  readonly prefix: string;
  readonly seams: ClientSeams & SharedNodes;
  readonly retry: RetryOptions;
  /** The full timeout for one attempt. */
  readonly timeoutMs: number;
  readonly #fetch: Fetch;
  readonly #nodes: KnownNodes;
  readonly #tokens: TokenSource | null;
  readonly #silenceMs: number;
  /** Null if the caller has chosen a timeout, or if no retry would follow a short one. */
  readonly #shortTimeouts: ShortTimeouts | null;
  readonly #toError: (response: ErrorResponse) => StreamError;
  /** True if a response has arrived since the last refused connection, so that a connection may have been kept alive. */
  #isConnected = false;
  /** Why the latest attempt found the server unusable, or null if it did not. */
  #lastFailure: string | null = null;

  constructor(
    options: ClientOptions,
    toError: (response: ErrorResponse) => StreamError,
    /** All transports of a client share it. */
    readonly firstContact: FirstContact = new FirstContact(),
  ) {
    const urls = parseServerUrls(options?.url);
    this.base = urls[0];
    this.givenUrls = urls.join();
    this.prefix = prefixOf(new URL(this.base));
    this.seams = { ...globalSeams, fetch: defaultFetch, knownNodes: new Map(), ...options.seams };
    this.#nodes = this.seams.knownNodes.get(this.givenUrls) ?? new KnownNodes(urls, this.seams);
    this.seams.knownNodes.set(this.givenUrls, this.#nodes);
    this.retry = options.retry ?? {};
    this.#fetch = this.seams.fetch;
    const token = options.token ?? null;
    this.#tokens = token === null ? null : new TokenSource(token);
    checkTimeout("timeoutMs", options.timeoutMs);
    checkTimeout("silenceMs", options.silenceMs);
    this.timeoutMs = options.timeoutMs ?? CLIENT_TIMEOUT_MS;
    const mayRetry = allowsRetries(this.retry);
    this.#silenceMs = options.silenceMs ?? (mayRetry ? CLIENT_SILENCE_MS : CLIENT_SILENCE_WITHOUT_RETRIES_MS);
    this.#shortTimeouts = mayRetry && options.timeoutMs === undefined ? new ShortTimeouts(this.seams.clock, this.retry) : null;
    this.#toError = toError;
  }

  /** The URL of the node to which requests go now. */
  get address(): string {
    return this.#nodes.current;
  }

  /** The URL for links that others follow. Read it after a request, which may have found another node. */
  get linkBase(): string {
    return this.#nodes.linkBase;
  }

  /** The origin of `address`, which errors give as their `address`. */
  get origin(): string {
    return new URL(this.address).origin;
  }

  get hasToken(): boolean {
    return this.#tokens !== null;
  }

  /** True if a request would first have to wait for the token function. */
  get awaitsToken(): boolean {
    return this.#tokens?.isAwaited === true;
  }

  /** Sends a request, with retries if it is idempotent. */
  request(request: HttpRequest): Promise<HttpResponse> {
    return request.isRepeatable ? this.repeat(() => this.attempt(request), request.signal) : this.attempt(request);
  }

  /** Calls `attempt` until it succeeds or the retry limits are reached. */
  async repeat<T>(attempt: () => Promise<T>, signal: AbortSignal | undefined, retry: RetryOptions = {}): Promise<T> {
    let budget: RetryBudget | null = null;
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        budget ??= this.budget(retry);
        await budget.again(error, signal);
      }
    }
  }

  /** Like `repeat`, with no default limit on the attempts. Programs call `ensure` as they start, and exit if it fails. */
  repeatAtStart<T>(attempt: () => Promise<T>, signal: AbortSignal | undefined): Promise<T> {
    return this.repeat(attempt, signal, { ...FAILOVER_RETRY, ...this.retry });
  }

  budget(options: RetryOptions = {}): RetryBudget {
    return new RetryBudget({ ...this.retry, ...options }, this);
  }

  /** A program that has its own `onPause` reports outages itself. */
  noteRetry(error: StreamError): void {
    if (this.retry.onPause === undefined) this.firstContact.noteRetry(error);
  }

  /** Returns the reason of a signal that has aborted, with the address, the last failure and the outcome added to it. */
  abortReason(signal: AbortSignal, isOutcomeUnknown: boolean, outcome?: string): unknown {
    explainReason(signal.reason, { address: this.origin, lastFailure: this.#lastFailure, isOutcomeUnknown, outcome });
    return signal.reason;
  }

  /** Like `abortReason` if `error` is the reason of `signal`. Returns any other error unchanged. */
  explainAbort(error: unknown, signal: AbortSignal | undefined, isOutcomeUnknown: boolean): unknown {
    return signal?.aborted && error === signal.reason ? this.abortReason(signal, isOutcomeUnknown) : error;
  }

  /** Returns the error for a call whose later request has failed with `error`, after an earlier one may have taken effect. */
  afterEffect(error: unknown, signal: AbortSignal | undefined): unknown {
    if (signal?.aborted && error === signal.reason) return this.abortReason(signal, true);
    return error instanceof StreamError ? error.with({}, { isOutcomeUnknown: true }) : error;
  }

  /** Returns true if requests may go to this node's URL. The rules are those for the target of a redirect. */
  isUsableAddress(address: string): boolean {
    const url = parseServerUrl(address);
    return url !== null && !this.#exposesToken(this.base, url);
  }

  /**
   * Gives `send` the URL and the headers, with the token, of a request whose body the caller streams itself. If the request is
   * repeatable, a 401 leads to a second call with a new token.
   */
  async sendWith(request: HttpRequest, deadline: Deadline, send: (url: string, headers: Headers) => Promise<Response>): Promise<Response> {
    const { signal } = deadline;
    const trail = newTrail();
    try {
      for (let mayRenew = request.isRepeatable; ; mayRenew = false) {
        await this.#nodes.checkBeforeUse(signal);
        const token = (await this.#tokens?.current(signal)) ?? null;
        const { address } = this;
        const headers = headersOf(request, token);
        this.#nodes.addHeaders(address, request.method, headers, false);
        const response = await this.#reach(address, request, deadline, trail, () => send(address + request.path, headers));
        if (!mayRenew || !(await this.#renews(response, token, signal))) return response;
      }
    } finally {
      trail.unwatch?.();
    }
  }

  /** Makes one attempt. Throws `StreamError`, or the reason of the request's signal. */
  attempt(request: HttpRequest): Promise<HttpResponse> {
    const { gate, signal, backsOffAtLimit } = request;
    const send = () => this.attemptWithoutWaiting(request);
    return waitingForLimits(this, signal, gate === undefined ? send : () => gate.pass(send, signal), backsOffAtLimit);
  }

  /** Makes one attempt, and parses its response with `read`. A malformed one may be a gateway's, so a write's outcome is then unknown. */
  async exchange<T>(request: HttpRequest, read: (response: HttpResponse) => T): Promise<T> {
    const response = await this.attempt(request);
    try {
      return read(response);
    } catch (error) {
      throw error instanceof StreamError ? error.with({}, { address: this.origin, isOutcomeUnknown: !isRead(request) }) : error;
    }
  }

  /** Makes one attempt and returns the body as a stream. */
  open(request: HttpRequest): Promise<StreamingResponse> {
    return waitingForLimits(this, request.signal, () => this.#open(request));
  }

  /** Like `attempt`, but a limit of the token is an error like any other. */
  async attemptWithoutWaiting(request: HttpRequest): Promise<HttpResponse> {
    const deadline = new Deadline(this.seams.clock, request.signal);
    const trail = newTrail();
    const { timeoutMs: fullMs = this.timeoutMs, responseBytesMax = CLIENT_RESPONSE_BYTES_MAX } = request;
    const short = this.#shortTimeouts?.begin(request, fullMs) ?? null;
    const timeoutMs = short?.durationMs ?? fullMs;
    deadline.set(timeoutMs);
    try {
      const response = await this.#send(request, deadline, trail);
      // A large page on a slow link would otherwise time out on every attempt.
      // An urgent request has a tight timeout too, of which a long poll may have used most before its body begins.
      const progressBytes = short === null && !request.isUrgent ? MIB : SHORT_TIMEOUT_PROGRESS_BYTES;
      const body = await readBody(response, responseBytesMax, progressBytes, () => {
        deadline.set(timeoutMs);
        if (trail.address !== null) this.#nodes.noteHeard(trail.address);
      });
      short?.noteSuccess();
      const isRedirected = trail.urls.length > 1 || response.redirected;
      return { status: response.status, headers: response.headers, body, isRedirected, url: trail.urls.at(-1) ?? this.base };
    } catch (error) {
      if (deadline.isExpired) short?.noteExpired();
      throw this.#failure(error, request, deadline, trail);
    } finally {
      trail.unwatch?.();
      deadline.end();
    }
  }

  async #open(request: HttpRequest): Promise<StreamingResponse> {
    const deadline = new Deadline(this.seams.clock, request.signal);
    const trail = newTrail();
    const short = this.#shortTimeouts?.begin(request, this.timeoutMs);
    deadline.set(short?.durationMs ?? this.timeoutMs);
    try {
      const response = await this.#send(request, deadline, trail);
      // The caller may take its time before the first read.
      deadline.clear();
      short?.noteSuccess();
      const reader = response.body?.getReader();
      return {
        headers: response.headers,
        read: async () => {
          deadline.set(this.#silenceMs);
          this.#watch(request, deadline, trail);
          try {
            const result = await reader?.read();
            return result?.value ?? null;
          } catch (error) {
            throw this.#failure(error, request, deadline, trail);
          } finally {
            // The time that the caller spends on a chunk does not count as silence.
            deadline.clear();
            trail.unwatch?.();
          }
        },
        close: () => deadline.end(true),
      };
    } catch (error) {
      if (deadline.isExpired) short?.noteExpired();
      deadline.end(true);
      throw this.#failure(error, request, deadline, trail);
    } finally {
      trail.unwatch?.();
    }
  }

  /** A request that its node has never got may go to another, whatever it does. */
  async #send(request: HttpRequest, deadline: Deadline, trail: Trail): Promise<Response> {
    if (request.address !== undefined && this.#nodes.trusts(request.address))
      return this.#sendAt(request.address, request, deadline, trail);
    if (IS_BROWSER && this.#nodes.awaitsList && (request.isUrgent || pollMsOf(request) > 0)) await this.#askForList(deadline.signal);
    const checking = this.#nodes.checkBeforeUse(deadline.signal);
    if (checking !== null) await checking;
    const { address } = this;
    try {
      return await this.#sendAt(address, request, deadline, trail);
    } catch (error) {
      if (this.address === address || !isNeverSent(error, trail.mayBeResent)) throw error;
      trail.urls.length = 0;
      trail.isSent = false;
      return this.#sendAt(this.address, request, deadline, trail);
    }
  }

  /** A node redirects the first wait of any other client to deliver its list, but a web page cannot read the headers of a redirect. */
  async #askForList(signal: AbortSignal): Promise<void> {
    // The request that follows meets the same failure, and reports it.
    await this.attemptWithoutWaiting({ method: "GET", path: IDENTITY_PATH, isRepeatable: true, signal }).catch(() => undefined);
  }

  /** Follows redirects and returns the final response, or throws if it is an error. */
  async #sendAt(firstAddress: string, request: HttpRequest, deadline: Deadline, trail: Trail): Promise<Response> {
    const { signal } = deadline;
    const hops: string[] = [];
    let address = firstAddress;
    let url = address + request.path;
    let mayRenew = request.mayRenewToken !== false;
    trail.urls.push(url);
    for (;;) {
      const isOutside = hops.length > 0 && request.mayLeaveCluster === true;
      const token = this.#tokens === null || isOutside ? null : await this.#tokens.current(signal);
      signal.throwIfAborted();
      const headers = headersOf(request, token);
      if (!isOutside) this.#nodes.addHeaders(address, request.method, headers, hops.length > 0);
      const send = () => this.#sendTo(url, request, signal, headers, trail);
      const response = await this.#reach(isOutside ? null : address, request, deadline, trail, send);
      this.#isConnected = true;
      this.firstContact.noteResponse();
      this.#lastFailure = response.status >= 500 ? `status ${response.status}` : null;
      trail.isSent = response.status !== 401 && !REDIRECTS.includes(response.status);
      const next = this.#nextHop(response, url, hops, request.mayLeaveCluster === true);
      if (next === null) {
        if (response.ok) return response;
        if (!mayRenew || !(await this.#renews(response, token, signal))) throw await this.errorOf(response, request, url);
        mayRenew = false;
        continue;
      }
      discard(response);
      hops.push(url);
      if (hops.length > CLIENT_HOPS_MAX) {
        // While a stream moves, a node that cannot read the command log in time sends clients back to the previous owner.
        throw redirectError(`more than ${CLIENT_HOPS_MAX} redirects`, [...hops, next]).with({}, { isRetryable: true });
      }
      url = next;
      address = this.#nodes.addressOf(url);
      trail.urls.push(url);
    }
  }

  /** Calls `send`, and lets `KnownNodes` see how the node at `address` does. Null stands for the object store. */
  async #reach(
    address: string | null,
    request: HttpRequest,
    deadline: Deadline,
    trail: Trail,
    send: () => Promise<Response>,
  ): Promise<Response> {
    trail.address = address;
    this.#watch(request, deadline, trail);
    if (address === null) return send();
    const wasCurrent = address === this.address;
    let response: Response;
    try {
      response = await send();
      if (!this.#nodes.noteResponse(address, response)) await this.#rejectStranger(address, wasCurrent, response, deadline.signal);
    } catch (error) {
      trail.unwatch?.();
      await this.#nodes.noteFailure(address, request.signal?.aborted ? "aborted" : "unanswered", deadline.signal);
      throw error;
    }
    if (UNAVAILABLE_STATUSES.includes(response.status)) await this.#nodes.noteFailure(address, "rejected", deadline.signal);
    return response;
  }

  /** Throws if a response that has not shown the cluster comes from another server. */
  async #rejectStranger(address: string, wasCurrent: boolean, response: Response, signal: AbortSignal): Promise<void> {
    // An owner may run 0.11.0, which never shows its cluster.
    if (UNAVAILABLE_STATUSES.includes(response.status) || (!wasCurrent && response.status < 400)) return;
    if (!(await this.#nodes.isStranger(address, wasCurrent, signal))) return;
    discard(response);
    throw new Error("another server has taken the node's address");
  }

  #watch(request: HttpRequest, deadline: Deadline, trail: Trail): void {
    // The requests of a worker are made to be given up after a few seconds.
    const mayArriveLate = isHarmlessIfLate(request) || (request.isUrgent === true && request.timeoutMs !== undefined);
    trail.unwatch?.();
    trail.unwatch = trail.address === null ? null : this.#nodes.watch(trail.address, deadline, mayArriveLate);
  }

  /** Returns true if the response is a 401 and there is a new token. The response is then discarded. */
  async #renews(response: Response, token: string | null, signal: AbortSignal): Promise<boolean> {
    if (response.status !== 401 || token === null || this.#tokens === null) return false;
    const isRenewed = await this.#tokens.renew(token, signal).catch((error: unknown) => {
      discard(response);
      throw error;
    });
    if (isRenewed) discard(response);
    return isRenewed;
  }

  async #sendTo(url: string, request: HttpRequest, signal: AbortSignal, headers: Headers, trail: Trail): Promise<Response> {
    const { method, body } = request;
    // Bun resends these methods only on a kept-alive connection. On a new one, a refusal shows that nothing was sent.
    const isResendable = method === "PUT" || method === "DELETE";
    trail.mayBeResent = isResendable && this.#isConnected && request.needsNewConnection !== true;
    trail.isSent = true;
    const init = {
      method,
      headers,
      signal,
      ...(body === undefined ? {} : { body }),
      ...(isResendable && !trail.mayBeResent && { keepalive: false as const }),
      ...(request.isUrgent === true && { priority: "high" as const }),
    };
    const response = await this.#fetch(url, { ...init, redirect: "manual" });
    if (response.type !== "opaqueredirect") return response;
    // Browsers hide the target of a redirect that they do not follow. The redirected request had no effect, so it is safe to resend.
    return this.#fetch(url, { ...init, redirect: "follow" }).catch((error: unknown) => {
      throw new Error(`${error instanceof Error ? error.message : String(error)}, ${REDIRECT_ADVICE}`, { cause: error });
    });
  }

  /** Returns the URL to request next, or null if the response is final. */
  #nextHop(response: Response, url: string, hops: readonly string[], mayLeaveCluster: boolean): string | null {
    // The browser followed a cross-origin redirect and dropped the token, so resend the request there with it.
    if (!mayLeaveCluster && response.redirected && response.status === 401 && this.#tokens !== null && response.url !== url) {
      return this.#checkHop(response.url, url, hops);
    }
    if (!REDIRECTS.includes(response.status)) return null;
    const location = response.headers.get("location");
    if (location === null) throw redirectError(`${url} returned ${response.status} without a Location header`, hops);
    return this.#checkHop(location, url, hops, mayLeaveCluster);
  }

  /** A hop that may leave the cluster gets no token. */
  #checkHop(location: string, url: string, hops: readonly string[], mayLeaveCluster = false): string {
    const next = parseServerUrl(location, url);
    if (next === null) {
      throw redirectError(`${url} redirected to ${redactUrl(location)}, which is not a valid server URL`, hops);
    }
    if (!mayLeaveCluster && this.#exposesToken(url, next)) {
      throw redirectError(`a redirect of ${url} to ${next.href} would send the token in clear text`, hops);
    }
    // A node adds a token of its own for clients that drop the header. This one sends the header, which takes precedence.
    if (this.#tokens !== null) removeAccessToken(next);
    return next.href;
  }

  #exposesToken(from: string, to: URL): boolean {
    return this.#tokens !== null && isDowngrade(from, to);
  }

  /** Reads an error response. */
  async errorOf(response: Response, request: HttpRequest, url = this.address): Promise<StreamError> {
    const text = await readBodyPrefix(response, CLIENT_ERROR_BYTES_MAX);
    const retryAfterMs = parseRetryAfter(response.headers.get("retry-after"), this.seams.clock.nowMs());
    const address = new URL(url).origin;
    const error = this.#toError({ request, address, status: response.status, headers: response.headers, text, retryAfterMs });
    const limit = response.status === 429 ? response.headers.get(LIMIT_HEADER) : null;
    return limit === null || retryAfterMs === undefined ? error : error.with({ limit, retryAfterMs });
  }

  /** Converts a failure of `fetch` or of reading the body to a `StreamError`. If the caller aborted, returns the abort reason. */
  #failure(error: unknown, request: HttpRequest, deadline: Deadline, trail: Trail): unknown {
    if (request.signal?.aborted) return this.abortReason(request.signal, trail.isSent && !isRead(request));
    const url = trail.urls.at(-1) ?? this.address;
    const address = new URL(url).origin;
    if (isStreamError(error, "malformed_answer")) return error.with({}, { address, isOutcomeUnknown: !isRead(request) });
    if (error instanceof StreamError) return error;
    const target = hideUrlSecrets(`${request.method} ${url}${describeHops(trail.urls.slice(0, -1))}`);
    const failure = withoutUrlSecrets(error, url);
    const cause = deadline.isExpired ? new TimedOut("timed out waiting for a response", { cause: failure }) : failure;
    const reason = describeFailure(cause);
    const isSent = !isNeverSent(error, trail.mayBeResent);
    this.#lastFailure = reason;
    if (isNeverSent(error, false)) this.#isConnected = false;
    const isOutcomeUnknown = !isRead(request) && isSent;
    const lost = new StreamError("transport", `${target}: ${reason}`, { isRetryable: true, isOutcomeUnknown, address, cause });
    return request.isRepeatable || !isSent ? lost : unrepeatableFailure(lost, request.lostResponseAdvice);
  }
}

/** Converts the error of a request that may have taken effect, for a caller that cannot safely repeat it. */
export function unrepeatableFailure(error: StreamError, advice = "use a producer to make retries safe"): StreamError {
  const { code, detail, address, cause } = error;
  if (code !== "transport") return error.with({}, { isRetryable: false });
  return new StreamError("unknown_outcome", `${detail}; the request may or may not have taken effect; ${advice}`, {
    isOutcomeUnknown: true,
    cause,
    ...(address !== null && { address }),
  });
}

export function isRead(request: HttpRequest): boolean {
  return request.method === "GET" || request.method === "HEAD";
}

function headersOf(request: HttpRequest, token: string | null): Headers {
  const headers = new Headers();
  try {
    for (const [name, value] of Object.entries(request.headers ?? {})) if (value !== undefined) headers.set(name, value);
  } catch (error) {
    throw new StreamError("bad_request", `a header of ${request.method} ${request.path} cannot be sent`, { cause: error });
  }
  try {
    if (token !== null) headers.set("authorization", `Bearer ${token}`);
  } catch {
    // The runtime's error quotes the value.
    throw new StreamError("bad_request", "the token has a character that a header cannot carry; pass only the token");
  }
  return headers;
}

function newTrail(): Trail {
  return { urls: [], isSent: false, mayBeResent: false, address: null, unwatch: null };
}

function redirectError(message: string, hops: readonly string[]): StreamError {
  return new StreamError("redirect", hideUrlSecrets(message + describeHops(hops)), { facts: { hops: hops.map(hideUrlSecrets) } });
}

function describeHops(hops: readonly string[]): string {
  return hops.length === 0 ? "" : ` (via ${hops.join(", ")})`;
}
