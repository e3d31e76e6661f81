/**
 * A client for several nodes. It follows redirects, and retries on the next node after a retryable error, an unknown outcome or
 * no response. Its appends are idempotent, so a retry never duplicates a record.
 */
import { HttpConnection, type HttpRequest, type HttpResponse } from "./http-connection.ts";
import { isRetryable } from "./stream-requests.ts";

const PAUSE_MS = 20;
const HOPS_MAX = 5;
/** Shorter than any pause of a node, so that a paused node does not block a client for long. */
const ATTEMPT_MS = 1500;

/** The node that sent a response, and when the request was sent to it. */
export interface ResponseOrigin {
  readonly port: number;
  readonly sentMs: number;
}

export class ClusterClient {
  /** The origin of the last attempt. */
  origin: ResponseOrigin = { port: 0, sentMs: 0 };
  readonly #connections: Map<number, HttpConnection>;
  readonly #ports: readonly number[];
  #at = 0;

  /** `ports` are the nodes' Pico listeners, in the order in which they are tried. */
  constructor(ports: readonly number[]) {
    this.#ports = ports;
    this.#connections = new Map(ports.map((port) => [port, new HttpConnection(port)]));
  }

  /** Returns the first response that is neither a redirect nor retryable. Throws after `limitMs`. */
  async request(request: HttpRequest, limitMs = 60_000): Promise<HttpResponse> {
    const startedMs = performance.now();
    while (performance.now() - startedMs < limitMs) {
      const response = await this.#attempt(request);
      if (response !== null && !isRetryable("pico", response)) return response;
      this.switchNode();
      await Bun.sleep(PAUSE_MS);
    }
    throw new Error(`${request.method} ${request.path}: no node responded for ${limitMs} ms`);
  }

  /** Sends the next attempt to the next node. */
  switchNode(): void {
    this.#at = (this.#at + 1) % this.#ports.length;
  }

  /** Returns null if there is no response. */
  async #attempt(request: HttpRequest): Promise<HttpResponse | null> {
    let port = this.#ports[this.#at] ?? 0;
    for (let hops = 0; hops < HOPS_MAX; hops++) {
      const connection = this.#connections.get(port);
      if (connection === undefined) throw new Error(`port ${port} does not belong to the cluster`);
      this.origin = { port, sentMs: performance.now() };
      const response = await connection.request({ timeoutMs: ATTEMPT_MS, ...request });
      if (response?.status !== 307) return response;
      port = Number(new URL(response.headers.get("location") ?? "").port);
    }
    // Two nodes can point at each other until one has applied the latest command. A loop that lasts fails in `request`.
    return null;
  }

  close(): void {
    for (const connection of this.#connections.values()) connection.close();
  }
}

/** Returns the body that a `ClusterProducer` appends at offset `seq`. */
export function producedBody(stream: string, seq: number): string {
  return `${stream}.${seq};`;
}

/** Appends to its own stream one record at a time, retrying each until it is acknowledged. */
export class ClusterProducer {
  /** The acknowledged bodies, in order. */
  readonly acknowledged: string[] = [];
  /** The longest wait for an acknowledgement since the test last reset this field. */
  worstMs = 0;
  /** The origin of the last acknowledgement. */
  origin: ResponseOrigin = { port: 0, sentMs: 0 };
  readonly #client: ClusterClient;
  readonly #running: Promise<void>;
  #next = Promise.withResolvers<void>();
  #isStopped = false;

  constructor(
    ports: readonly number[],
    readonly stream: string,
    pauseMs = 0,
  ) {
    this.#client = new ClusterClient(ports);
    this.#running = this.#run(pauseMs);
    // On failure, reject the callers that wait for an acknowledgement. `stop` throws the error too.
    this.#running.catch((error: unknown) => {
      this.#next.promise.catch(() => {});
      this.#next.reject(error);
    });
  }

  /** Resolves once a request sent at or after `ms`, a `performance.now()` timestamp, is acknowledged. */
  async acknowledgedSince(ms: number): Promise<void> {
    while (this.origin.sentMs < ms) await this.#next.promise;
  }

  /** Resolves once the append in flight is acknowledged. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
    this.#client.close();
  }

  async #run(pauseMs: number): Promise<void> {
    for (let seq = 0; !this.#isStopped; seq++) {
      const body = producedBody(this.stream, seq);
      const headers = {
        "content-type": "text/plain",
        "pico-producer-id": "producer",
        "pico-producer-epoch": "0",
        "pico-producer-seq": String(seq),
      };
      const startedMs = performance.now();
      const response = await this.#client.request({ method: "POST", path: this.stream, headers, body });
      if (response.status !== 200) throw new Error(`append ${body}: ${response.status} ${response.body}`);
      this.worstMs = Math.max(this.worstMs, performance.now() - startedMs);
      this.acknowledged.push(body);
      this.origin = this.#client.origin;
      this.#next.resolve();
      this.#next = Promise.withResolvers();
      if (pauseMs > 0) await Bun.sleep(pauseMs);
    }
  }
}
