/** The suite's HTTP client. It uses `fetch`, or a raw socket for requests that `fetch` would normalize or reject. */
import { type Credentials, fetchWith } from "../../support/security.ts";

export interface HttpResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
  readonly bytes: Uint8Array;
  json(): unknown;
}

export interface JsonRecord {
  readonly seq: number;
  readonly timestamp: number;
  readonly key?: string | null;
  readonly headers?: unknown;
  readonly body?: string | null;
  readonly body_b64?: string;
}

type HeaderList = Readonly<Record<string, string>>;
type RequestBody = string | Uint8Array<ArrayBuffer>;

/** Matches the headers of a redirect to another node. */
const REDIRECT = /^HTTP\/1\.1 307 .*?\r\nlocation: (https?:\/\/[^/]+).*?\r\n\r\n/is;

const REQUEST_LINE_END = / HTTP\/1\.[01]\r\n/g;

/** Redirects to follow for one request. */
const HOPS_MAX = 5;

export class PicoClient {
  /** With `followsRedirects`, a 307 makes the client resend the whole request to the new location. */
  constructor(
    readonly url: string,
    readonly followsRedirects = false,
    readonly credentials: Credentials | null = null,
  ) {}

  async request(method: string, target: string, headers: HeaderList = {}, body?: RequestBody): Promise<HttpResponse> {
    const init = { method, headers, redirect: "manual" as const, ...(body === undefined ? {} : { body }) };
    let response = await fetchWith(this.credentials, this.url + target, init);
    for (let hop = 1; this.followsRedirects && response.status === 307 && hop <= HOPS_MAX; hop++) {
      response = await fetchWith(this.credentials, response.headers.get("location") ?? "", init);
    }
    const bytes = await response.bytes();
    const text = new TextDecoder().decode(bytes);
    return { status: response.status, headers: response.headers, text, bytes, json: () => JSON.parse(text) as unknown };
  }

  get(target: string, headers?: HeaderList): Promise<HttpResponse> {
    return this.request("GET", target, headers);
  }

  head(target: string): Promise<HttpResponse> {
    return this.request("HEAD", target);
  }

  put(target: string, headers?: HeaderList, body?: RequestBody): Promise<HttpResponse> {
    return this.request("PUT", target, headers, body);
  }

  /** Sends no content type unless one is given. */
  post(target: string, body: RequestBody, headers: HeaderList = {}): Promise<HttpResponse> {
    return this.request("POST", target, { "content-type": "", ...headers }, body);
  }

  delete(target: string): Promise<HttpResponse> {
    return this.request("DELETE", target);
  }

  /** Creates a stream and appends one record per body. */
  async fill(name: string, bodies: readonly string[], headers: HeaderList = { "content-type": "text/plain" }): Promise<void> {
    await this.put(name, headers);
    for (const body of bodies) await this.post(name, body);
  }

  async records(target: string): Promise<readonly JsonRecord[]> {
    return (await this.get(target)).json() as readonly JsonRecord[];
  }

  /**
   * Sends `text` verbatim, apart from the token after each request line. Returns what was received once it matches `until`, the
   * connection closes or the timeout passes.
   */
  async raw(text: string, until: RegExp | null = null, timeoutMs = 5000): Promise<string> {
    const received = await this.#rawAt(this.url, text, until, timeoutMs);
    const redirectUrl = this.followsRedirects ? REDIRECT.exec(received)?.[1] : undefined;
    return redirectUrl === undefined ? received : this.#rawAt(redirectUrl, text, until, timeoutMs);
  }

  #rawAt(url: string, text: string, until: RegExp | null, timeoutMs: number): Promise<string> {
    const { hostname, port } = new URL(url);
    const { credentials } = this;
    const sent = credentials === null ? text : text.replace(REQUEST_LINE_END, `$&authorization: ${credentials.authorization}\r\n`);
    const isEnough = (received: string) => until?.test(received) === true || (this.followsRedirects && REDIRECT.test(received));
    return new Promise((resolve, reject) => {
      let received = "";
      const finish = () => {
        clearTimeout(timer);
        resolve(received);
      };
      const timer = setTimeout(finish, timeoutMs);
      Bun.connect({
        hostname,
        port: Number(port),
        ...(credentials === null ? {} : { tls: { ca: credentials.ca } }),
        socket: {
          // With TLS, this is called after the handshake.
          open(socket) {
            socket.write(sent);
          },
          data(socket, data) {
            received += data.toString("latin1");
            if (isEnough(received)) socket.end();
          },
          close: finish,
          error: finish,
        },
      }).catch(reject);
    });
  }

  /** Returns the URL of the node that serves the stream, for clients that do not follow redirects. */
  async homeOf(target: string): Promise<string> {
    const { status, headers } = await fetchWith(this.credentials, this.url + target, { method: "HEAD", redirect: "manual" });
    return status === 307 ? new URL(headers.get("location") ?? "").origin : this.url;
  }

  /** Sends a request without normalizing its target, and reads the whole response. */
  async rawRequest(
    method: string,
    target: string,
    headers: HeaderList = {},
    body = "",
  ): Promise<{ status: number; head: string; body: string }> {
    const lines = Object.entries({ host: "localhost", connection: "close", "content-length": String(body.length), ...headers });
    const head = lines.map(([name, value]) => `${name}: ${value}\r\n`).join("");
    const request = `${method} ${target} HTTP/1.1\r\n${head}\r\n${body}`;
    const text = await this.raw(request);
    const end = text.indexOf("\r\n\r\n");
    return { status: Number(text.slice(9, 12)), head: text.slice(0, end), body: text.slice(end + 4) };
  }

  /** Reads an SSE response until it ends or `isEnough` returns true. */
  async events(target: string, isEnough: (events: readonly SseEvent[]) => boolean, headers: HeaderList = {}): Promise<SseResponse> {
    const abort = new AbortController();
    const response = await fetchWith(this.credentials, this.url + target, { headers, signal: abort.signal });
    const reader = response.body?.getReader();
    let text = "";
    let isEnded = false;
    while (reader !== undefined && !isEnough(parseEvents(text))) {
      const { done, value } = await reader.read();
      if (done) {
        isEnded = true;
        break;
      }
      text += Buffer.from(value).toString("utf8");
    }
    abort.abort();
    return { status: response.status, headers: response.headers, text, events: parseEvents(text), isEnded };
  }
}

export interface SseEvent {
  readonly event: string;
  readonly id: string | null;
  readonly data: string;
}

export interface SseResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly text: string;
  readonly events: readonly SseEvent[];
  /** True if the server ended the response. */
  readonly isEnded: boolean;
}

function parseEvents(text: string): SseEvent[] {
  const blocks = text.split("\n\n").slice(0, -1);
  return blocks.flatMap((block) => {
    const lines = block.split("\n").filter((line) => !line.startsWith(":"));
    const field = (name: string) => lines.filter((line) => line.startsWith(`${name}:`)).map((line) => line.slice(name.length + 1));
    const event = field("event")[0];
    if (event === undefined) return [];
    return [{ event: event.trim(), id: field("id")[0]?.trim() ?? null, data: field("data").join("\n") }];
  });
}
