/**
 * A client of several nodes, as an operator's would be: it follows redirects, repeats what was refused for now, left open or not
 * answered at all, and turns to another node then. What it appends is idempotent, so that a repeat is no second record.
 */
import { type HttpAnswer, HttpConnection, type HttpRequest } from "./http-connection.ts";
import { isOpenAnswer } from "./stream-requests.ts";

const PAUSE_MS = 20;
const HOPS_MAX = 5;
/** Shorter than any pause of a node, so that a stopped one holds nobody up for long. */
const ATTEMPT_MS = 1500;

/** Where an answer came from, and when it was asked for there. */
export interface AnswerOrigin {
  readonly port: number;
  readonly askedMs: number;
}

export class ClusterClient {
  /** Of the last attempt. */
  origin: AnswerOrigin = { port: 0, askedMs: 0 };
  readonly #connections: Map<number, HttpConnection>;
  readonly #ports: readonly number[];
  #at = 0;

  /** Ports of the nodes' Pico listeners, the one that is asked first in front. */
  constructor(ports: readonly number[]) {
    this.#ports = ports;
    this.#connections = new Map(ports.map((port) => [port, new HttpConnection(port)]));
  }

  /** The first answer that is no redirect and leaves nothing open; `limitMs` bounds the wait for it. */
  async ask(request: HttpRequest, limitMs = 60_000): Promise<HttpAnswer> {
    const startedMs = performance.now();
    while (performance.now() - startedMs < limitMs) {
      const answer = await this.#attempt(request);
      if (answer !== null && !isOpenAnswer("pico", answer)) return answer;
      this.#at = (this.#at + 1) % this.#ports.length;
      await Bun.sleep(PAUSE_MS);
    }
    throw new Error(`${request.method} ${request.path}: no node answered for ${limitMs} ms`);
  }

  /** Null: no answer. */
  async #attempt(request: HttpRequest): Promise<HttpAnswer | null> {
    let port = this.#ports[this.#at] ?? 0;
    for (let hops = 0; hops < HOPS_MAX; hops++) {
      const connection = this.#connections.get(port);
      if (connection === undefined) throw new Error(`port ${port} is none of the cluster's`);
      this.origin = { port, askedMs: performance.now() };
      const answer = await connection.request({ timeoutMs: ATTEMPT_MS, ...request });
      if (answer?.status !== 307) return answer;
      port = Number(new URL(answer.headers.get("location") ?? "").port);
    }
    throw new Error(`${request.path}: redirected ${HOPS_MAX} times`);
  }

  close(): void {
    for (const connection of this.#connections.values()) connection.close();
  }
}

/** The record that a `ClusterProducer` appends as number `seq`, where it then is. */
export function producedBody(stream: string, seq: number): string {
  return `${stream}.${seq};`;
}

/** Appends one record after the other to a stream of its own, each until it is acknowledged. */
export class ClusterProducer {
  /** Bodies, in order, each acknowledged. */
  readonly acknowledged: string[] = [];
  /** The longest wait for an acknowledgement since the last look. */
  worstMs = 0;
  /** Of the last acknowledgement. */
  origin: AnswerOrigin = { port: 0, askedMs: 0 };
  readonly #client: ClusterClient;
  readonly #running: Promise<void>;
  #next = Promise.withResolvers<void>();
  #isOver = false;

  constructor(
    ports: readonly number[],
    readonly stream: string,
  ) {
    this.#client = new ClusterClient(ports);
    this.#running = this.#run();
    // Who waits for an acknowledgement waits no longer; `stop` tells why.
    this.#running.catch((error: unknown) => {
      this.#next.promise.catch(() => {});
      this.#next.reject(error);
    });
  }

  /** Resolves with the first acknowledgement that was asked for at this moment or later, by `performance.now()`. */
  async acknowledgedSince(ms: number): Promise<void> {
    while (this.origin.askedMs < ms) await this.#next.promise;
  }

  /** Resolves when the append under way is acknowledged. */
  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#running;
    this.#client.close();
  }

  async #run(): Promise<void> {
    for (let seq = 0; !this.#isOver; seq++) {
      const body = producedBody(this.stream, seq);
      const headers = {
        "content-type": "text/plain",
        "pico-producer-id": "producer",
        "pico-producer-epoch": "0",
        "pico-producer-seq": String(seq),
      };
      const startedMs = performance.now();
      const answer = await this.#client.ask({ method: "POST", path: this.stream, headers, body });
      if (answer.status !== 200) throw new Error(`append ${body}: ${answer.status} ${answer.body}`);
      this.worstMs = Math.max(this.worstMs, performance.now() - startedMs);
      this.acknowledged.push(body);
      this.origin = this.#client.origin;
      this.#next.resolve();
      this.#next = Promise.withResolvers();
    }
  }
}
