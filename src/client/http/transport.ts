/**
 * The HTTP layer of both protocols: single attempts, redirects and retries.
 *
 * - A cluster redirects to the stream's owner. This file follows `307` and `308` itself, up to `CLIENT_HOPS_MAX` times, because
 *   `fetch` drops the token on a cross-origin redirect.
 * - Only idempotent requests are retried. For any other request, a lost response is an `unknown_outcome`.
 */
import { KIB } from "../../lib/limits.ts";
import { redactUrl } from "../../lib/plain-text.ts";
import { Deadline, TimedOut } from "../core/deadline.ts";
import { type ClientSeams, type Fetch, globalSeams } from "../core/environment.ts";
import { CLIENT_RESPONSE_BYTES_MAX, CLIENT_SILENCE_MS, CLIENT_TIMEOUT_MS } from "../core/limits.ts";
import type { ClientOptions } from "../core/options.ts";
import { RetryBudget, type RetryOptions } from "../core/retry.ts";
import { StreamError } from "../core/stream-error.ts";
import { discard, readBody, readBodyPrefix } from "./response-body.ts";

/** Maximum number of `307` and `308` redirects per request. */
const CLIENT_HOPS_MAX = 5;
/** How much of an error response's body is read. */
const CLIENT_ERROR_BYTES_MAX = 64 * KIB;

export interface HttpRequest {
  readonly method: "GET" | "HEAD" | "PUT" | "POST" | "PATCH" | "DELETE";
  /** Path and query, relative to the client's URL. */
  readonly path: string;
  /** Another node's URL, to use in place of the client's. */
  readonly address?: string | undefined;
  readonly headers?: Readonly<Record<string, string | undefined>>;
  readonly body?: Uint8Array<ArrayBuffer> | undefined;
  /** True if the request is idempotent, and so safe to retry. */
  readonly isRepeatable: boolean;
  /** A redirect leads to the object store, which must not get the token. @default false */
  readonly mayLeaveCluster?: boolean;
  readonly signal?: AbortSignal | undefined;
}

/** A successful response with its complete body. */
export interface HttpResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly body: Uint8Array;
  readonly isRedirected: boolean;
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
  readonly status: number;
  readonly headers: Headers;
  /** The start of the body. */
  readonly text: string;
  /** The delay requested by `Retry-After`. */
  readonly retryAfterMs: number | undefined;
}

const REDIRECTS: readonly number[] = [307, 308];
/** After a redirect between two other origins, a browser sends `Origin: null` (Fetch standard). */
const REDIRECT_ADVICE = "after a redirect; a web page can follow it only to a server started with --cors-origin '*'";

export class Transport {
  /** The base URL, without a trailing slash. */
  readonly #base: string;
  /** The path of the base URL, which precedes every stream name. */
  readonly prefix: string;
  readonly seams: ClientSeams;
  readonly retry: RetryOptions;
  /** The timeout for one attempt. */
  readonly timeoutMs: number;
  readonly #fetch: Fetch;
  readonly #token: string | null;
  readonly #silenceMs: number;
  readonly #toError: (response: ErrorResponse) => StreamError;

  constructor(options: ClientOptions, toError: (response: ErrorResponse) => StreamError) {
    const url = parseAddress(options.url);
    this.prefix = url.pathname.replace(/\/+$/, "");
    this.#base = url.origin + this.prefix;
    this.seams = { ...globalSeams, ...options.seams };
    this.retry = options.retry ?? {};
    this.#fetch = this.seams.fetch;
    this.#token = options.token ?? null;
    this.timeoutMs = options.timeoutMs ?? CLIENT_TIMEOUT_MS;
    this.#silenceMs = options.silenceMs ?? CLIENT_SILENCE_MS;
    this.#toError = toError;
  }

  /** Sends a request, with retries if it is idempotent. */
  request(request: HttpRequest): Promise<HttpResponse> {
    return request.isRepeatable ? this.repeat(() => this.attempt(request), request.signal) : this.attempt(request);
  }

  /** Calls `attempt` until it succeeds or the retry limits are reached. */
  async repeat<T>(attempt: () => Promise<T>, signal: AbortSignal | undefined, retry: RetryOptions = {}): Promise<T> {
    const budget = this.budget(retry);
    for (;;) {
      try {
        return await attempt();
      } catch (error) {
        await budget.again(error, signal);
      }
    }
  }

  budget(options: RetryOptions = {}): RetryBudget {
    return new RetryBudget({ ...this.retry, ...options }, this.seams);
  }

  /** Returns true if requests may go to this node's URL. The rules are those for the target of a redirect. */
  isUsableAddress(address: string): boolean {
    const url = URL.canParse(address) ? new URL(address) : null;
    return url !== null && isServerUrl(url) && !this.#exposesToken(this.#base, url);
  }

  /** Returns the URL and the headers, with the token, of a request that the caller sends itself. */
  prepare(request: HttpRequest): { readonly url: string; readonly headers: Headers } {
    return { url: this.#base + request.path, headers: this.#headers(request) };
  }

  /** Makes one attempt. Throws `StreamError`, or the reason of the request's signal. */
  async attempt(request: HttpRequest): Promise<HttpResponse> {
    const deadline = new Deadline(this.seams.clock, request.signal);
    const trail: string[] = [];
    deadline.set(this.timeoutMs);
    try {
      const response = await this.#send(request, deadline.signal, trail);
      // A large page on a slow link would otherwise time out on every attempt.
      const body = await readBody(response, CLIENT_RESPONSE_BYTES_MAX, () => deadline.set(this.timeoutMs));
      return { status: response.status, headers: response.headers, body, isRedirected: trail.length > 1 || response.redirected };
    } catch (error) {
      throw this.#failure(error, request, deadline, trail);
    } finally {
      deadline.end();
    }
  }

  /** Makes one attempt and returns the body as a stream. */
  async open(request: HttpRequest): Promise<StreamingResponse> {
    const deadline = new Deadline(this.seams.clock, request.signal);
    const trail: string[] = [];
    deadline.set(this.timeoutMs);
    try {
      const response = await this.#send(request, deadline.signal, trail);
      const reader = response.body?.getReader();
      return {
        headers: response.headers,
        read: async () => {
          deadline.set(this.#silenceMs);
          try {
            const result = await reader?.read();
            return result?.value ?? null;
          } catch (error) {
            throw this.#failure(error, request, deadline, trail);
          } finally {
            // The time that the caller spends on a chunk does not count as silence.
            deadline.clear();
          }
        },
        close: () => deadline.end(true),
      };
    } catch (error) {
      deadline.end(true);
      throw this.#failure(error, request, deadline, trail);
    }
  }

  /** Follows redirects and returns the final response, or throws if it is an error. Adds each requested URL to `trail`. */
  async #send(request: HttpRequest, signal: AbortSignal, trail: string[]): Promise<Response> {
    const hops: string[] = [];
    let url = (request.address ?? this.#base) + request.path;
    for (;;) {
      trail.push(url);
      const response = await this.#sendTo(url, request, signal, hops.length > 0 && request.mayLeaveCluster === true);
      const next = this.#nextHop(response, url, hops, request.mayLeaveCluster === true);
      if (next === null) return this.#checked(response, request);
      discard(response);
      hops.push(url);
      if (hops.length > CLIENT_HOPS_MAX) throw redirectError(`more than ${CLIENT_HOPS_MAX} redirects`, [...hops, next]);
      url = next;
    }
  }

  async #sendTo(url: string, request: HttpRequest, signal: AbortSignal, isOutside: boolean): Promise<Response> {
    const headers = this.#headers(request);
    if (isOutside) headers.delete("authorization");
    const { method, body } = request;
    const init = { method, headers, signal, ...(body === undefined ? {} : { body }) };
    const response = await this.#fetch(url, { ...init, redirect: "manual" });
    if (response.type !== "opaqueredirect") return response;
    // Browsers hide the target of a redirect that they do not follow. The redirected request had no effect, so it is safe to resend.
    return this.#fetch(url, { ...init, redirect: "follow" }).catch((error: unknown) => {
      throw new Error(`${error instanceof Error ? error.message : String(error)}, ${REDIRECT_ADVICE}`, { cause: error });
    });
  }

  #headers(request: HttpRequest): Headers {
    const headers = new Headers();
    try {
      for (const [name, value] of Object.entries(request.headers ?? {})) if (value !== undefined) headers.set(name, value);
      if (this.#token !== null) headers.set("authorization", `Bearer ${this.#token}`);
    } catch (error) {
      throw new StreamError("bad_request", `a header of ${request.method} ${request.path} cannot be sent`, { cause: error });
    }
    return headers;
  }

  /** Returns the URL to request next, or null if the response is final. */
  #nextHop(response: Response, url: string, hops: readonly string[], mayLeaveCluster: boolean): string | null {
    // The browser followed a cross-origin redirect and dropped the token, so resend the request there with it.
    if (!mayLeaveCluster && response.redirected && response.status === 401 && this.#token !== null && response.url !== url) {
      return this.#checkHop(response.url, url, hops);
    }
    if (!REDIRECTS.includes(response.status)) return null;
    const location = response.headers.get("location");
    if (location === null) throw redirectError(`${url} returned ${response.status} without a Location header`, hops);
    return this.#checkHop(location, url, hops);
  }

  #checkHop(location: string, url: string, hops: readonly string[]): string {
    const next = URL.canParse(location, url) ? new URL(location, url) : null;
    if (next === null || !isServerUrl(next)) {
      throw redirectError(`${url} redirected to ${redactUrl(location)}, which is not a valid server URL`, hops);
    }
    if (this.#exposesToken(url, next)) {
      throw redirectError(`a redirect of ${url} to ${next.href} would send the token in clear text`, hops);
    }
    return next.href;
  }

  #exposesToken(from: string, to: URL): boolean {
    return this.#token !== null && from.startsWith("https:") && to.protocol === "http:";
  }

  async #checked(response: Response, request: HttpRequest): Promise<Response> {
    if (response.ok) return response;
    throw await this.errorOf(response, request);
  }

  /** Reads an error response. */
  async errorOf(response: Response, request: HttpRequest): Promise<StreamError> {
    const text = await readBodyPrefix(response, CLIENT_ERROR_BYTES_MAX);
    const retryAfterMs = parseRetryAfter(response.headers.get("retry-after"), this.seams.clock.nowMs());
    return this.#toError({ request, status: response.status, headers: response.headers, text, retryAfterMs });
  }

  /** Converts a failure of `fetch` or of reading the body to a `StreamError`. If the caller aborted, returns the abort reason. */
  #failure(error: unknown, request: HttpRequest, deadline: Deadline, trail: readonly string[]): unknown {
    if (request.signal?.aborted) return request.signal.reason;
    if (error instanceof StreamError) return error;
    const hops = trail.slice(0, -1);
    const target = `${request.method} ${trail.at(-1)}${hops.length === 0 ? "" : ` (via ${hops.join(", ")})`}`;
    const cause = deadline.isExpired ? new TimedOut("timed out waiting for a response", { cause: error }) : error;
    const reason = cause instanceof Error ? cause.message : String(cause);
    const isSent = !isNeverSent(error, request);
    if (request.isRepeatable || !isSent) {
      const isOutcomeUnknown = !isRead(request) && isSent;
      return new StreamError("transport", `${target}: ${reason}`, { isRetryable: true, isOutcomeUnknown, cause });
    }
    const advice = "the request may or may not have taken effect; use a producer to make retries safe";
    return new StreamError("unknown_outcome", `${target}: ${reason}; ${advice}`, { isOutcomeUnknown: true, cause });
  }
}

export function isRead(request: HttpRequest): boolean {
  return request.method === "GET" || request.method === "HEAD";
}

function parseAddress(text: string): URL {
  const url = URL.canParse(text) ? new URL(text) : null;
  if (url !== null && isServerUrl(url) && url.search === "") return url;
  throw new StreamError(
    "bad_request",
    `invalid server URL ${JSON.stringify(redactUrl(text))}: expected a URL such as http://127.0.0.1:4437`,
  );
}

function isServerUrl({ protocol, username, password }: URL): boolean {
  return (protocol === "http:" || protocol === "https:") && username + password === "";
}

function redirectError(message: string, hops: readonly string[]): StreamError {
  return new StreamError("redirect", hops.length === 0 ? message : `${message} (via ${hops.join(", ")})`, { facts: { hops } });
}

/**
 * Returns true if the connection was refused, so nothing was sent. Node reports this in `cause` and Bun in the error itself;
 * browsers do not report it. Bun's report is trusted only for POST: when a keep-alive connection breaks, Bun resends idempotent
 * requests by itself and reports only the second attempt.
 */
function isNeverSent(error: unknown, { method }: HttpRequest): boolean {
  if (!(error instanceof Error)) return false;
  return codeOf(error.cause) === "ECONNREFUSED" || (method === "POST" && codeOf(error) === "ECONNREFUSED");
}

function codeOf(error: unknown): unknown {
  return typeof error === "object" && error !== null && "code" in error ? error.code : null;
}

/** Parses seconds or a date (RFC 9110, section 10.2.3). Returns undefined if the header is absent or invalid. */
function parseRetryAfter(text: string | null, nowMs: number): number | undefined {
  if (text === null) return undefined;
  if (/^\d{1,9}$/.test(text.trim())) return Number(text) * 1000;
  const atMs = Date.parse(text);
  return Number.isNaN(atMs) ? undefined : Math.max(0, atMs - nowMs);
}
