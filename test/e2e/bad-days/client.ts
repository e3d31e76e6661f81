/** Plain HTTP requests to a node. They are repeated after a refusal that says when to retry, and any other error fails the day. */
import type { LimitedNode } from "./limited-node.ts";
import type { Supervisor } from "./supervisor.ts";

export const RETRY_MS = 250;
/** A client that may give up does so after this many refusals of one request. */
export const REFUSALS_MAX = 20;

export interface RequestOptions {
  readonly body?: object;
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
  ) {}

  async json<Result>(method: string, path: string, body?: object): Promise<Result> {
    const { text } = await this.request(method, path, body === undefined ? {} : { body });
    return JSON.parse(text);
  }

  /** `path` is on the Pico listener, unless it is a whole URL. */
  async request(method: string, path: string, options: RequestOptions = {}): Promise<Reply> {
    const init = { method, headers: options.headers ?? {}, body: JSON.stringify(options.body) };
    let refusalCount = 0;
    for (;;) {
      this.supervisor.throwIfEnded();
      const reply = await this.#attempt(new URL(path, this.node.url), init);
      if (reply !== null) {
        if (reply.ok || options.expected?.includes(reply.status)) return reply;
        if (!isRetriable(reply)) throw new Error(`${method} ${path} got ${reply.status}, which is not a retriable refusal: ${reply.text}`);
        this.supervisor.noteRefusal(`${reply.status} ${reply.text}`);
        refusalCount += 1;
        if (options.mayGiveUp && refusalCount === REFUSALS_MAX) return reply;
      }
      await Bun.sleep(RETRY_MS);
    }
  }

  /** Returns null if the connection has failed. */
  async #attempt(url: URL, init: RequestInit): Promise<Reply | null> {
    const wasReady = this.node.isReady;
    try {
      const response = await fetch(url, init);
      return { ok: response.ok, status: response.status, headers: response.headers, text: await response.text() };
    } catch {
      // The connections of a killed node close before its exit is reported.
      await Bun.sleep(RETRY_MS);
      if (wasReady && this.node.isReady) this.supervisor.noteRefusal("the connection closed without a response");
      return null;
    }
  }
}

/** A slow node may also report that it does not know the outcome yet. */
function isRetriable({ status, headers, text }: Reply): boolean {
  if (status === 500) return /"error":"(unknown_outcome|durability)"/.test(text);
  return (status === 503 || status === 429) && headers.has("Retry-After");
}
