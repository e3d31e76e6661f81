/**
 * Sends HTTP/1.1 requests on kept-alive sockets. Under Bun, a request through `node:http` takes three times as much CPU time, and a worker
 * makes one for each step of a job. The sockets are those of `node:net` and `node:tls`, so the checks of certificates and the errors of
 * connections are the same.
 *
 * Invariants:
 * - A connection carries one request at a time, and is used again only after a complete exchange.
 * - No request is sent twice, and no redirect is followed.
 * - An idle connection does not keep the program from exiting.
 */
import { concatBytes } from "../../lib/bytes.ts";
import type { ClientClock, FetchInit } from "../core/environment.ts";
import { type ReceivedBytes, type ResponseHead, ResponseParser } from "./response-parser.ts";

/** Below the idle timeouts of servers and proxies, so that a request is not sent on a connection that is just being closed. */
export const IDLE_MS = 4000;
/** A `Response` with one of these must be constructed without a body. */
const STATUSES_WITHOUT_BODY: readonly number[] = [204, 205, 304];

/** The client is compiled without Node's types, so this declares what it uses of a socket. */
export interface Socket {
  /** The bytes that have yet to be sent. */
  readonly writableLength: number;
  on(event: "data", listener: (bytes: ReceivedBytes) => void): Socket;
  on(event: "error", listener: (error: unknown) => void): Socket;
  on(event: "end" | "close" | "timeout", listener: () => void): Socket;
  setTimeout(inactiveMs: number): void;
  write(bytes: Uint8Array): void;
  pause(): void;
  resume(): void;
  ref(): void;
  unref(): void;
  destroy(): void;
}

interface Runtime {
  readonly Buffer: { from(text: string, encoding: "latin1"): Uint8Array };
}

/** The connections to one origin. */
export class ConnectionPool {
  /** The most recently used is last, so that those of a past burst expire. */
  readonly #idle: Connection[] = [];

  constructor(
    private readonly clock: ClientClock,
    private readonly connect: () => Socket,
  ) {}

  async fetch(url: URL, init: FetchInit): Promise<Response> {
    init.signal.throwIfAborted();
    const response = await this.#take().send(formatRequest(url, init), init);
    const isCompressed = response.headers.get("content-encoding") === "gzip";
    return isCompressed ? new Response(response.body?.pipeThrough(new DecompressionStream("gzip")), response) : response;
  }

  #take(): Connection {
    for (let connection = this.#idle.pop(); connection !== undefined; connection = this.#idle.pop()) {
      // If a handler has blocked the event loop, neither the socket's timeout nor its close has been noticed yet.
      if (this.clock.monotonicMs() - connection.idleSinceMs < IDLE_MS) return connection;
      connection.close(null);
    }
    const connection: Connection = new Connection(this.connect(), {
      onIdle: () => {
        connection.idleSinceMs = this.clock.monotonicMs();
        this.#idle.push(connection);
      },
      onClose: () => {
        const at = this.#idle.indexOf(connection);
        if (at !== -1) this.#idle.splice(at, 1);
      },
    });
    return connection;
  }
}

/** A request whose response is not complete. */
interface Exchange {
  readonly parser: ResponseParser;
  readonly signal: AbortSignal;
  readonly resolve: (response: Response) => void;
  readonly reject: (error: unknown) => void;
  /** It is set if the caller has got the response before the end of its body. */
  body: ReadableStreamDefaultController<Uint8Array> | null;
}

class Connection {
  idleSinceMs = 0;
  #exchange: Exchange | null = null;
  readonly #abort = (): void => this.close(this.#exchange?.signal.reason);

  constructor(
    private readonly socket: Socket,
    private readonly pool: { onIdle(): void; onClose(): void },
  ) {
    socket.on("data", (bytes) => this.#receive(bytes));
    socket.on("error", (error) => this.close(error));
    socket.on("end", () => this.#noteEnd());
    socket.on("close", () => this.#closeAsCut());
    socket.on("timeout", () => {
      if (this.#exchange === null) this.close(null);
    });
    socket.setTimeout(IDLE_MS);
  }

  send(request: Uint8Array, { method, signal }: FetchInit): Promise<Response> {
    return new Promise((resolve, reject) => {
      this.#exchange = { parser: new ResponseParser(method), signal, resolve, reject, body: null };
      this.socket.write(request);
      this.socket.ref();
      signal.addEventListener("abort", this.#abort);
    });
  }

  /** A request in flight fails with `error`. */
  close(error: unknown): void {
    const exchange = this.#endExchange();
    exchange?.reject(error);
    exchange?.body?.error(error);
    this.socket.destroy();
    this.pool.onClose();
  }

  #receive(bytes: ReceivedBytes): void {
    const exchange = this.#exchange;
    try {
      if (exchange === null) this.close(null);
      else this.#deliver(exchange, exchange.parser.push(bytes));
    } catch (error) {
      this.close(error);
    }
  }

  #noteEnd(): void {
    const exchange = this.#exchange;
    exchange?.parser.noteEnd();
    if (exchange?.parser.isComplete) this.#deliver(exchange, []);
    this.#closeAsCut();
  }

  #closeAsCut(): void {
    const problem = "the connection was closed before the end of the response";
    this.close(this.#exchange === null ? null : Object.assign(new Error(problem), { code: "ECONNRESET" }));
  }

  /** Most responses arrive whole, and need no stream. */
  #deliver(exchange: Exchange, parts: readonly Uint8Array<ArrayBuffer>[]): void {
    const { head, isComplete, keepsConnection } = exchange.parser;
    if (head === null) return;
    if (exchange.body === null) exchange.resolve(isComplete ? wholeResponse(head, parts) : new Response(this.#openBody(exchange), head));
    const { body } = exchange;
    // A part is a `Buffer`, whose methods differ from those of the arrays that `fetch` yields.
    for (const part of parts) body?.enqueue(new Uint8Array(part));
    if (!isComplete) {
      if ((body?.desiredSize ?? 0) < 0) this.socket.pause();
      return;
    }
    body?.close();
    this.#endExchange();
    // A server may reject a request before it has read all of it.
    if (keepsConnection && this.socket.writableLength === 0) {
      this.socket.unref();
      this.pool.onIdle();
    } else this.close(null);
  }

  /** The caller may still be reading this stream when the connection carries another request. */
  #openBody(exchange: Exchange): ReadableStream<Uint8Array> {
    return new ReadableStream<Uint8Array>({
      start: (controller) => {
        exchange.body = controller;
      },
      pull: () => {
        if (this.#exchange === exchange) this.socket.resume();
      },
      cancel: (reason) => {
        if (this.#exchange === exchange) this.close(reason);
      },
    });
  }

  #endExchange(): Exchange | null {
    const exchange = this.#exchange;
    exchange?.signal.removeEventListener("abort", this.#abort);
    this.#exchange = null;
    return exchange;
  }
}

/** Neither a `URL` nor `Headers` can hold a line break, so nothing needs to be escaped. */
function formatRequest({ host, pathname, search }: URL, { method, headers, body }: FetchInit): Uint8Array {
  let head = `${method} ${pathname}${search} HTTP/1.1\r\nhost: ${host}\r\n`;
  headers.forEach((value, name) => {
    head += `${name}: ${value}\r\n`;
  });
  if (method !== "GET" && method !== "HEAD") head += `content-length: ${body?.length ?? 0}\r\n`;
  const headBytes = (globalThis as unknown as Runtime).Buffer.from(`${head}\r\n`, "latin1");
  return body === undefined ? headBytes : concatBytes([headBytes, body]);
}

function wholeResponse(head: ResponseHead, parts: readonly Uint8Array<ArrayBuffer>[]): Response {
  if (STATUSES_WITHOUT_BODY.includes(head.status)) return new Response(null, head);
  return new Response(parts.length === 1 ? parts[0] : concatBytes(parts), head);
}
