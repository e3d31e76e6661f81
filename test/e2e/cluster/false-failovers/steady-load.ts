/**
 * Appends and reads at a fixed rate, to a stream of each node and through each node. A request is sent whether or not earlier ones have
 * completed, so two runs send equally many and their failures can be compared.
 */
import { isStreamError, PicoClient, type PicoProducer, type PicoStream } from "../../../../src/client/index.ts";
import { messageOf } from "../../../../src/lib/errors.ts";
import { eventually } from "../../../support/eventually.ts";
import { HttpConnection, type HttpRequest, type HttpResponse } from "../http-connection.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";
import { describe } from "../stream-requests.ts";

const TICK_MS = 50;
const OUTAGE_MS_MAX = 120_000;
const HOPS_MAX = 5;
const TEXT = { "content-type": "text/plain" };

/** The first two are never retried. The others are calls of our client with its defaults. */
export const REQUEST_KINDS = ["bare append", "bare read", "append", "producer", "read"] as const;
export type RequestKind = (typeof REQUEST_KINDS)[number];

export interface Failure {
  readonly kind: RequestKind;
  readonly reason: string;
}

/** What became of the requests of some period. */
export interface LoadResult {
  /** The same for each kind. */
  sentCount: number;
  slowestMs: number;
  readonly failures: Failure[];
}

interface Ledger {
  readonly name: string;
  readonly acknowledged: string[];
}

/** A stream, and the node to which its requests are sent. */
interface Route {
  readonly ledger: Ledger;
  readonly port: number;
  readonly stream: PicoStream;
  readonly producer: PicoProducer;
}

export class SteadyLoad implements Disposable {
  /** Reads that lacked an acknowledged record. */
  readonly staleReads: string[] = [];
  readonly #routes: readonly Route[];
  /** Idle connections, by port. */
  readonly #connections = new Map<number, HttpConnection[]>();
  #tick = 0;

  private constructor(routes: readonly Route[]) {
    this.#routes = routes;
  }

  static async create(cluster: PostgresCluster): Promise<SteadyLoad> {
    const routes: Route[] = [];
    for (const [at, owner] of cluster.nodes.entries()) {
      const ledger = { name: `/steady-${at + 1}`, acknowledged: [] };
      await owner.create(ledger.name);
      for (const port of cluster.portsFrom(1)) {
        const stream = new PicoClient({ url: `http://127.0.0.1:${port}` }).stream(ledger.name);
        routes.push({ ledger, port, stream, producer: stream.producer({ id: `through-${port}` }) });
      }
    }
    return new SteadyLoad(routes);
  }

  /** Sends requests while `work` runs, and resolves once all of them have completed. */
  async during(work: () => Promise<void>): Promise<LoadResult> {
    const result: LoadResult = { sentCount: 0, slowestMs: 0, failures: [] };
    const requests: Promise<void>[] = [];
    const timer = setInterval(() => {
      const route = this.#routes[this.#tick++ % this.#routes.length];
      if (route === undefined) return;
      result.sentCount += 1;
      for (const kind of REQUEST_KINDS) requests.push(this.#measure(kind, route, result));
    }, TICK_MS);
    await work().finally(() => clearInterval(timer));
    await Promise.all(requests);
    return result;
  }

  /** Resolves once each stream has accepted an append through some node. These attempts are not counted. */
  async untilServed(): Promise<void> {
    const ports = [...new Set(this.#routes.map(({ port }) => port))];
    const append = async (ledger: Ledger): Promise<void> => {
      const request = { method: "POST", path: ledger.name, headers: TEXT, body: "served" } as const;
      const isAccepted = async (): Promise<boolean> => {
        const results = await Promise.allSettled(ports.map((port) => this.#sendOnce(port, request)));
        return results.some(({ status }) => status === "fulfilled");
      };
      await eventually(`${ledger.name} accepts appends`, isAccepted, OUTAGE_MS_MAX);
      ledger.acknowledged.push(request.body);
    };
    await Promise.all(new Set(this.#routes.map(({ ledger }) => ledger)).values().map(append));
  }

  /** Returns a description of each stream that lacks acknowledged records. */
  async findLosses(): Promise<string[]> {
    const losses: string[] = [];
    for (const [{ name, acknowledged }, stream] of new Map(this.#routes.map(({ ledger, stream }) => [ledger, stream]))) {
      const missing = new Set(acknowledged);
      for await (const record of stream.records({ live: "off" })) missing.delete(record.text());
      if (missing.size > 0) losses.push(`${name} lacks ${missing.size} of ${acknowledged.length} acknowledged records`);
    }
    return losses;
  }

  [Symbol.dispose](): void {
    for (const connection of [...this.#connections.values()].flat()) connection.close();
  }

  async #measure(kind: RequestKind, route: Route, result: LoadResult): Promise<void> {
    const startedMs = performance.now();
    try {
      if (kind === "bare read" || kind === "read") await this.#read(kind, route);
      else await this.#append(kind, route);
    } catch (error) {
      result.failures.push({ kind, reason: isStreamError(error) ? error.code : messageOf(error) });
    }
    result.slowestMs = Math.max(result.slowestMs, performance.now() - startedMs);
  }

  async #append(kind: "bare append" | "append" | "producer", { ledger, port, stream, producer }: Route): Promise<void> {
    const body = `${kind} ${this.#tick}`;
    if (kind === "bare append") await this.#sendOnce(port, { method: "POST", path: ledger.name, headers: TEXT, body });
    else if (kind === "append") await stream.append(body);
    else await producer.append(body);
    ledger.acknowledged.push(body);
  }

  async #read(kind: "bare read" | "read", { ledger, port, stream }: Route): Promise<void> {
    const knownCount = ledger.acknowledged.length;
    const tail =
      kind === "read"
        ? (await stream.read({ from: "tail" })).next
        : Number((await this.#sendOnce(port, { method: "GET", path: `${ledger.name}?seq=now` })).headers.get("pico-next-seq"));
    if (!(tail >= knownCount)) this.staleReads.push(`${ledger.name} reported the tail ${tail} after ${knownCount} acknowledgements`);
  }

  /** Follows redirects, and throws unless the response is a success. */
  async #sendOnce(firstPort: number, request: HttpRequest): Promise<HttpResponse> {
    let port = firstPort;
    for (let hop = 0; hop < HOPS_MAX; hop++) {
      const idle = this.#connections.get(port) ?? [];
      this.#connections.set(port, idle);
      const connection = idle.pop() ?? new HttpConnection(port);
      const response = await connection.request(request);
      idle.push(connection);
      if (response === null) throw new Error("no response");
      if (response.status < 300) return response;
      if (response.status !== 307) throw new Error(describe(response).replaceAll(/\d{4,}|(?<=[ -])\d\b/g, "N"));
      port = Number(new URL(response.headers.get("location") ?? "").port);
    }
    throw new Error("too many redirects");
  }
}
