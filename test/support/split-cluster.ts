/**
 * Two real nodes on one SQLite file and one store, and a front before them that makes one of them own everything: what
 * creates a stream goes to the owner, all else to the other node, which owns nothing and has to find the owner of each stream.
 * Each listener has a front of its own; a test takes that for the server.
 */

import { mkdtempSync, rmSync } from "node:fs";
import type { IncomingMessage } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { systemClock } from "../../src/lib/clock.ts";
import type { RoutingMode } from "../../src/ownership/router.ts";
import { type Exchange, targetOf } from "../../src/protocol/http/exchange.ts";
import { createHttpListener, type HttpListener } from "../../src/protocol/http/listener.ts";
import type { BodyChunks } from "../../src/protocol/http/request-body.ts";
import { budgetOf } from "../../src/protocol/http/response-budget.ts";
import { ConnectionPool } from "../../src/protocol/proxy/connection-pool.ts";
import { responseHeaders } from "../../src/protocol/proxy/headers.ts";
import { OwnerRequest } from "../../src/protocol/proxy/owner-request.ts";
import { RelayedBody } from "../../src/protocol/proxy/relayed-body.ts";
import { DURABLE_STREAMS_HEADERS } from "../../src/protocol/wire/header-names.ts";
import { type ServerProcess, startServer } from "../e2e/pico/server-process.ts";

export interface SplitCluster {
  /** Of the fronts. */
  readonly picoUrl: string;
  readonly durableStreamsUrl: string;
  readonly owner: ServerProcess;
  readonly other: ServerProcess;
  /** Streams that the node which is to own nothing owns. */
  strayCount(): Promise<number>;
  /** Stops both nodes; the first exit code that is not 0. */
  stop(): Promise<number>;
}

/** What `--through` names; null: the suite is not to run against a node that owns nothing. */
export function routingToTest(words: readonly string[]): "redirect" | "proxy" | null {
  const at = words.indexOf("--through");
  if (at < 0) return null;
  const word = words[at + 1];
  if (word !== "redirect" && word !== "proxy") throw new Error("--through needs redirect or proxy");
  return word;
}

/** Of a connection to the front, and of nothing behind it. */
const NOT_PASSED_ON = new Set(["connection", "transfer-encoding", "content-length", "keep-alive"]);

export async function startSplitCluster(
  routing: RoutingMode,
  flags: readonly string[],
  environment: Readonly<Record<string, string>> = {},
): Promise<SplitCluster> {
  const folder = mkdtempSync(join(tmpdir(), "pico-split-"));
  const places = ["--meta-url", `sqlite:${join(folder, "meta.db")}`, "--storage", `-2@file://${join(folder, "objects")}`];
  // Without slots a node is given no stream for the sake of balance.
  const start = (nodeId: number, slots: number) => {
    const own = ["--wal", `-3@file://${join(folder, `wal-${nodeId}`)}`, "--node-id", String(nodeId), "--slots", String(slots)];
    return startServer([...places, ...own, "--routing", routing, ...flags], environment);
  };
  const nodes: ServerProcess[] = [];
  const fronts: Front[] = [];
  async function stop(): Promise<number> {
    for (const front of fronts) await front.stop();
    const exitCodes: number[] = [];
    for (const node of nodes) exitCodes.push(await node.stop());
    rmSync(folder, { recursive: true, force: true });
    return exitCodes.find((code) => code !== 0) ?? 0;
  }
  try {
    const owner = await start(1, 1);
    nodes.push(owner);
    const other = await start(2, 0);
    nodes.push(other);
    const pico = new Front(owner.picoUrl, other.picoUrl);
    const durableStreams = new Front(owner.durableStreamsUrl, other.durableStreamsUrl);
    fronts.push(pico, durableStreams);
    const strayCount = () => countStreams(other.adminUrl, 2);
    return { picoUrl: pico.address, durableStreamsUrl: durableStreams.address, owner, other, strayCount, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

async function countStreams(adminUrl: string, nodeId: number): Promise<number> {
  const answer = await fetch(`${adminUrl}/admin/nodes`);
  const { nodes } = (await answer.json()) as { nodes: readonly { nodeId: number; openingCount: number; placedCount: number }[] };
  const node = nodes.find((one) => one.nodeId === nodeId);
  if (node === undefined) throw new Error(`node ${nodeId} is not registered`);
  return node.openingCount + node.placedCount;
}

/** Passes requests on as they are, paths and hosts included. */
class Front {
  readonly address: string;
  readonly #listener: HttpListener;

  constructor(
    private readonly owner: string,
    private readonly other: string,
  ) {
    this.#listener = createHttpListener(
      { clock: systemClock },
      (exchange) => this.#answer(exchange),
      (error) => new Response(`the front failed: ${String(error)}`, { status: 502 }),
    );
    this.address = this.#listener.listen({ hostname: "127.0.0.1", port: 0 }).address;
  }

  async stop(): Promise<void> {
    await this.#listener.stop(0);
  }

  async #answer(exchange: Exchange): Promise<Response> {
    const to = (await this.#isNew(exchange)) ? this.owner : this.other;
    const response = await this.#pass(to, exchange, exchange.method, bodyOf(exchange));
    const init = { status: response.statusCode ?? 502, headers: responseHeaders(response, exchange.method === "HEAD") };
    const hasBody = exchange.method !== "HEAD" && init.status !== 204 && init.status !== 304;
    if (hasBody && response.headers["content-length"] === undefined) {
      return new Response(new RelayedBody(response, budgetOf(exchange), { onProgress() {}, onEnd() {} }).stream, init);
    }
    const bytes = Buffer.concat(await response.toArray());
    return new Response(bytes.length === 0 ? null : bytes, init);
  }

  /** Whether it creates a stream, which would be owned by whichever node it reaches. A fork is its source's owner's. */
  async #isNew(exchange: Exchange): Promise<boolean> {
    if (exchange.method !== "PUT" || exchange.headers[DURABLE_STREAMS_HEADERS.forkedFrom] !== undefined) return false;
    return (await this.#pass(this.owner, exchange, "HEAD", null)).resume().statusCode === 404;
  }

  #pass(to: string, exchange: Exchange, method: string, body: BodyChunks | null): Promise<IncomingMessage> {
    const headers = Object.fromEntries(Object.entries(exchange.headers).filter(([name]) => !NOT_PASSED_ON.has(name)));
    if (body?.length === null) headers["transfer-encoding"] = "chunked";
    else if (body !== null) headers["content-length"] = String(body.length);
    // A closed pool keeps no connections, so none can be stale.
    const pool = new ConnectionPool();
    pool.close();
    const request = new OwnerRequest(pool.request(new URL(to), { method, path: targetOf(exchange), headers }), body, systemClock, () => {});
    exchange.request.signal.addEventListener("abort", () => request.abort("the client disconnected"), { once: true });
    return request.response;
  }
}

/** Whatever it is: the nodes refuse what they do not take. */
function bodyOf({ request, headers }: Exchange): BodyChunks | null {
  const length = headers["content-length"];
  // Trailers are refused by the runtime itself once the body is read; the nodes refuse what announces them.
  if (request.body === null || length === "0" || headers.trailer !== undefined) return null;
  return { length: length === undefined ? null : Number(length), chunks: piecesOf(request.body, length !== undefined) };
}

/** The head of what tells its length goes out at once, as some of what is refused has no other part. */
async function* piecesOf(body: ReadableStream<Uint8Array>, isLengthKnown: boolean): AsyncGenerator<Uint8Array> {
  if (isLengthKnown) yield new Uint8Array(0);
  for await (const piece of body) yield piece;
}
