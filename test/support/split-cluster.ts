/**
 * Two real nodes that share a SQLite file and a store, behind a proxy that makes one of them own every stream. Creates go to
 * the owner. All other requests go to the second node, which must route them to the owner. Each listener has its own proxy,
 * which tests use as the server.
 */

import { mkdtempSync, rmSync } from "node:fs";
import http, { type IncomingMessage } from "node:http";
import https from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { responseHeaders } from "../../src/api/http/proxy/headers.ts";
import { OwnerRequest } from "../../src/api/http/proxy/owner-request.ts";
import { RelayedBody } from "../../src/api/http/proxy/relayed-body.ts";
import { type Exchange, targetOf } from "../../src/api/http/server/exchange.ts";
import { createHttpListener, type HttpListener } from "../../src/api/http/server/listener.ts";
import type { BodyChunks } from "../../src/api/http/server/request-body.ts";
import { budgetOf } from "../../src/api/http/server/response-budget.ts";
import { systemClock } from "../../src/lib/clock.ts";
import type { RoutingMode } from "../../src/services/ownership/router.ts";
import { DURABLE_STREAMS_HEADERS } from "../../src/wire/header-names.ts";
import { type ServerProcess, startServer } from "../e2e/pico/server-process.ts";
import { pairOf } from "./certificates.ts";
import { fetchWith, type Security } from "./security.ts";

export interface SplitCluster {
  /** The URLs of the proxies. */
  readonly picoUrl: string;
  readonly durableStreamsUrl: string;
  readonly owner: ServerProcess;
  readonly other: ServerProcess;
  /** Counts the streams that the second node owns, which should be none. */
  strayCount(): Promise<number>;
  /** Stops both nodes. Returns the first non-zero exit code, or 0. */
  stop(): Promise<number>;
}

/** Returns the routing mode given by `--through`, or null if the suite should not run against a split cluster. */
export function routingToTest(args: readonly string[]): "redirect" | "proxy" | null {
  const at = args.indexOf("--through");
  if (at < 0) return null;
  const mode = args[at + 1];
  if (mode !== "redirect" && mode !== "proxy") throw new Error("--through needs redirect or proxy");
  return mode;
}

/** Headers that apply only to the connection to the proxy. */
const HOP_BY_HOP_HEADERS = new Set(["connection", "transfer-encoding", "content-length", "keep-alive"]);

export async function startSplitCluster(
  routing: RoutingMode,
  flags: readonly string[],
  environment: Readonly<Record<string, string>> = {},
  security: Security | null = null,
): Promise<SplitCluster> {
  const directory = mkdtempSync(join(tmpdir(), "pico-split-"));
  const locations = ["--meta-url", `sqlite:${join(directory, "meta.db")}`, "--storage", `-2@file://${join(directory, "objects")}`];
  // The balancer moves no streams to a node without slots.
  const start = (nodeId: number, slots: number) => {
    const own = ["--wal", `-3@file://${join(directory, `wal-${nodeId}`)}`, "--node-id", String(nodeId), "--slots", String(slots)];
    return startServer([...locations, ...own, "--routing", routing, ...flags, ...(security?.flags ?? [])], environment);
  };
  const nodes: ServerProcess[] = [];
  const proxies: FrontProxy[] = [];
  async function stop(): Promise<number> {
    for (const proxy of proxies) await proxy.stop();
    const exitCodes: number[] = [];
    for (const node of nodes) exitCodes.push(await node.stop());
    rmSync(directory, { recursive: true, force: true });
    return exitCodes.find((code) => code !== 0) ?? 0;
  }
  try {
    const owner = await start(1, 1);
    nodes.push(owner);
    const other = await start(2, 0);
    nodes.push(other);
    const pico = new FrontProxy(owner.picoUrl, other.picoUrl, security);
    const durableStreams = new FrontProxy(owner.durableStreamsUrl, other.durableStreamsUrl, security);
    proxies.push(pico, durableStreams);
    const strayCount = () => countStreams(other.adminUrl, 2, security);
    return { picoUrl: pico.address, durableStreamsUrl: durableStreams.address, owner, other, strayCount, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

async function countStreams(adminUrl: string, nodeId: number, security: Security | null): Promise<number> {
  const response = await fetchWith(security, `${adminUrl}/admin/nodes`);
  const { nodes } = (await response.json()) as { nodes: readonly { nodeId: number; openingCount: number; placedCount: number }[] };
  const node = nodes.find((one) => one.nodeId === nodeId);
  if (node === undefined) throw new Error(`node ${nodeId} is not registered`);
  return node.openingCount + node.placedCount;
}

/** A proxy that forwards requests unchanged, including their paths and Host headers. */
class FrontProxy {
  readonly address: string;
  readonly #listener: HttpListener;
  readonly #agent: http.Agent;

  constructor(
    private readonly owner: string,
    private readonly other: string,
    security: Security | null,
  ) {
    // Without a fixed server name, the certificate would be checked against the client's Host header.
    this.#agent =
      security === null
        ? new http.Agent({ keepAlive: true })
        : new https.Agent({ keepAlive: true, ca: security.ca, servername: "localhost" });
    // No connections are kept, so none can be stale.
    this.#agent.maxFreeSockets = 0;
    const certificates = security === null ? null : { current: pairOf(security.certificate), subscribe: () => () => {} };
    const tls = certificates === null ? null : { certificates, onLost: () => {} };
    this.#listener = createHttpListener(
      { clock: systemClock },
      (exchange) => this.#handle(exchange),
      (error) => new Response(`the proxy failed: ${String(error)}`, { status: 502 }),
    );
    this.address = this.#listener.listen({ hostname: "127.0.0.1", port: 0, tls }).address;
  }

  async stop(): Promise<void> {
    await this.#listener.stop(0);
  }

  async #handle(exchange: Exchange): Promise<Response> {
    const to = (await this.#isNew(exchange)) ? this.owner : this.other;
    const response = await this.#forward(to, exchange, exchange.method, bodyOf(exchange));
    const init = { status: response.statusCode ?? 502, headers: responseHeaders(response, exchange.method === "HEAD") };
    const hasBody = exchange.method !== "HEAD" && init.status !== 204 && init.status !== 304;
    if (hasBody && response.headers["content-length"] === undefined) {
      return new Response(new RelayedBody(response, budgetOf(exchange), { onProgress() {}, onEnd() {} }).stream, init);
    }
    const bytes = Buffer.concat(await response.toArray());
    return new Response(bytes.length === 0 ? null : bytes, init);
  }

  /** Whether the request creates a stream, which the receiving node would then own. Forks belong to the owner of their source. */
  async #isNew(exchange: Exchange): Promise<boolean> {
    if (exchange.method !== "PUT" || exchange.headers[DURABLE_STREAMS_HEADERS.forkedFrom] !== undefined) return false;
    return (await this.#forward(this.owner, exchange, "HEAD", null)).resume().statusCode === 404;
  }

  #forward(to: string, exchange: Exchange, method: string, body: BodyChunks | null): Promise<IncomingMessage> {
    const headers = Object.fromEntries(Object.entries(exchange.headers).filter(([name]) => !HOP_BY_HOP_HEADERS.has(name)));
    if (body?.length === null) headers["transfer-encoding"] = "chunked";
    else if (body !== null) headers["content-length"] = String(body.length);
    const options = { method, path: targetOf(exchange), headers, agent: this.#agent };
    const request = new OwnerRequest((to.startsWith("https:") ? https : http).request(to, options), body, systemClock, () => {});
    exchange.request.signal.addEventListener("abort", () => request.abort("the client disconnected"), { once: true });
    return request.response;
  }
}

/** Returns the request body without validating it, which is left to the nodes. */
function bodyOf({ request, headers }: Exchange): BodyChunks | null {
  const length = headers["content-length"];
  if (request.body === null || length === "0") return null;
  return { length: length === undefined ? null : Number(length), chunks: chunksOf(request.body, length !== undefined) };
}

/** If the length is known, an empty first chunk flushes the headers, because some invalid requests never send a body. */
async function* chunksOf(body: ReadableStream<Uint8Array>, isLengthKnown: boolean): AsyncGenerator<Uint8Array> {
  if (isLengthKnown) yield new Uint8Array(0);
  for await (const chunk of body) yield chunk;
}
