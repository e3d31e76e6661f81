/** Plain HTTP requests to a node. They are repeated after a refusal that says when to retry, and any other error fails the day. */
import { bearer, Credentials } from "./credentials.ts";
import type { LimitedNode } from "./limited-node.ts";
import type { Supervisor } from "./supervisor.ts";

export const RETRY_MS = 250;
/** A client that may give up does so after this many refusals of one request. */
export const REFUSALS_MAX = 20;

export interface RequestOptions {
  /** Is sent as JSON. */
  readonly body?: object;
  /** The parts of any other body. */
  readonly bytes?: readonly Uint8Array[];
  readonly headers?: Readonly<Record<string, string>>;
  /** The error statuses that the caller handles. */
  readonly expected?: readonly number[];
  /** Returns the last refusal after `REFUSALS_MAX`. A node may refuse for as long as an outage lasts. */
  readonly mayGiveUp?: boolean;
}

export interface Reply {
  readonly ok: boolean;
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
}

export class Client {
  constructor(
    readonly node: LimitedNode,
    readonly supervisor: Supervisor,
    readonly credentials: Credentials = new Credentials({ isRequired: false }),
  ) {}

  async json<Result>(method: string, path: string, body?: object): Promise<Result> {
    const { text } = await this.request(method, path, body === undefined ? {} : { body });
    return JSON.parse(text);
  }

  /** `path` is on the Pico listener, unless it is a whole URL. */
  async request(method: string, path: string, options: RequestOptions = {}): Promise<Reply> {
    const url = new URL(path, this.node.url);
    let refusalCount = 0;
    for (;;) {
      this.throwIfEnded();
      const reply = await this.#attempt(method, url, options);
      if (reply !== null) {
        if (reply.ok || options.expected?.includes(reply.status)) return reply;
        if (!isRetriable(reply)) throw new Error(`${method} ${path} got ${reply.status}, which is not a retriable refusal: ${reply.text}`);
        this.supervisor.noteRefusal(`${reply.status} ${reply.text}`);
        refusalCount += 1;
        if (options.mayGiveUp && refusalCount === REFUSALS_MAX) return reply;
      }
      await this.backOff(refusalCount);
    }
  }

  protected backOff(_refusalCount: number): Promise<void> {
    return Bun.sleep(RETRY_MS);
  }

  /** Rejects if the connection fails. */
  protected async send(method: string, url: URL, options: RequestOptions): Promise<Reply> {
    const headers = { ...bearer(this.credentials.root?.token), ...options.headers };
    const body = options.bytes === undefined ? JSON.stringify(options.body) : Buffer.concat(options.bytes);
    const response = await fetch(url, { method, headers, body });
    return { ok: response.ok, status: response.status, headers: response.headers, text: await response.text() };
  }

  /** Throws if the client has no more reason to send. */
  protected throwIfEnded(): void {
    this.supervisor.throwIfEnded();
  }

  /** Returns null if the connection has failed. */
  async #attempt(method: string, url: URL, options: RequestOptions): Promise<Reply | null> {
    const wasReady = this.node.isReady;
    try {
      return await this.send(method, url, options);
    } catch {
      this.throwIfEnded();
      // The connections of a killed node close before its exit is reported.
      await Bun.sleep(RETRY_MS);
      if (wasReady && this.node.isReady) this.supervisor.noteRefusal("the connection closed without a response");
      return null;
    }
  }
}

/** A slow node may also report that it does not know the outcome yet. */
function isRetriable({ status, headers, text }: Reply): boolean {
  // SQS clients repeat a request after any error of the server.
  if (headers.has("x-amzn-query-error")) return status >= 500 || text.includes("RequestThrottled");
  if (status === 500 || status === 504) return /"error":"(unknown_outcome|durability)"/.test(text);
  return (status === 503 || status === 429) && headers.has("Retry-After");
}
