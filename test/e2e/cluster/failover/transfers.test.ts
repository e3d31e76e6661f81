/** Three real nodes on one host: transfers under appends, a drain and a rolling restart. */
import { expect, test } from "bun:test";
import type { ClusterResponse } from "../../../../src/node/admin/schemas/cluster.ts";
import { eventually } from "../../../support/eventually.ts";
import { IS_LONG_RUN } from "../../../support/long-run.ts";
import { LIGHT_LOAD_PAUSE_MS } from "../cluster-load.ts";
import { HttpConnection } from "../http-connection.ts";
import { TestNode } from "../test-node.ts";

const TEST_MS = 240_000;
const STREAMS = IS_LONG_RUN ? 2000 : 400;
const PRODUCERS = 12;
/** Large enough to span many pages. */
const WHOLE_MIB = 24;
const TEXT = { "content-type": "text/plain" };
const NODES = [1, 2, 3];

class Cluster implements AsyncDisposable {
  private constructor(
    readonly nodes: readonly TestNode[],
    readonly locations: readonly string[],
  ) {}

  /** Starts nodes that share one SQLite file and one object directory. Each has its own WAL directory. */
  static async start(): Promise<Cluster> {
    const nodes = await Promise.all(NODES.map(() => TestNode.create()));
    const [shared] = nodes;
    if (shared === undefined) throw new Error("there is no node");
    const { dataDirectory } = shared;
    const cluster = new Cluster(nodes, ["--meta-url", `sqlite:${dataDirectory}/meta.db`, "--storage", `1@file://${dataDirectory}/objects`]);
    try {
      for (const nodeId of NODES) await cluster.startNode(nodeId);
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  startNode(nodeId: number): Promise<unknown> {
    const node = this.node(nodeId);
    return node.start("--node-id", String(nodeId), ...this.locations, "--wal", `2@file://${node.folder}/wal`);
  }

  node(nodeId: number): TestNode {
    const node = this.nodes[nodeId - 1];
    if (node === undefined) throw new Error(`there is no node ${nodeId}`);
    return node;
  }

  ports(): number[] {
    return this.nodes.map(({ ports }) => ports.pico);
  }

  async admin(nodeId: number, method: "GET" | "POST" | "DELETE", path: string, body?: unknown): Promise<{ status: number; body: unknown }> {
    const content = body === undefined ? {} : { body: JSON.stringify(body), headers: { "content-type": "application/json" } };
    const response = await fetch(`http://127.0.0.1:${this.node(nodeId).ports.admin}${path}`, { method, ...content });
    return { status: response.status, body: await response.json() };
  }

  /** Returns the number of streams per node id, as this node sees it. */
  async counts(nodeId: number): Promise<Record<number, number>> {
    const { body } = await this.admin(nodeId, "GET", "/admin/nodes");
    const { nodes } = body as { nodes: { nodeId: number; openingCount: number }[] };
    return Object.fromEntries(nodes.map((node) => [node.nodeId, node.openingCount]));
  }

  async until(what: string, nodeId: number, holds: (counts: Record<number, number>) => boolean): Promise<void> {
    let counts: Record<number, number> = {};
    const check = async () => {
      counts = await this.counts(nodeId);
      return holds(counts);
    };
    await eventually(() => `${what}; ${JSON.stringify(counts)}`, check, 60_000);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.nodes) await node[Symbol.asyncDispose]();
  }
}

/**
 * Follows redirects and retries after 503. If a node is unreachable it tries the next one, as a load balancer would. That
 * counts as a failure only after a redirect, whose target must always accept the connection.
 */
class Producer {
  readonly acknowledged: string[] = [];
  /** Responses other than 200, 307 and 503, and redirects to a node that is not listening. */
  readonly failures: string[] = [];
  readonly #connections: Map<number, HttpConnection>;
  readonly #running: Promise<void>;
  #at: number;
  #isStopped = false;

  constructor(
    readonly stream: string,
    private readonly ports: readonly number[],
    at: number,
  ) {
    this.#connections = new Map(ports.map((port) => [port, new HttpConnection(port)]));
    this.#at = at;
    this.#running = this.#run();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
    for (const connection of this.#connections.values()) connection.close();
  }

  async #run(): Promise<void> {
    for (let seq = 0; !this.#isStopped; seq++) {
      const body = `${this.stream}.${seq};`;
      await eventually(`${body} is appended`, () => this.#append(body, seq), TEST_MS);
      this.acknowledged.push(body);
      if (!IS_LONG_RUN) await Bun.sleep(LIGHT_LOAD_PAUSE_MS);
    }
  }

  async #append(body: string, seq: number): Promise<boolean> {
    const headers = { ...TEXT, "pico-producer-id": "p", "pico-producer-epoch": "0", "pico-producer-seq": String(seq) };
    let port = this.ports[this.#at % this.ports.length] ?? 0;
    for (let hops = 0; hops < 6; hops++) {
      const response = await this.#connections.get(port)?.request({ method: "POST", path: this.stream, headers, body, timeoutMs: 20_000 });
      if (response?.status === 200) return true;
      if (response?.status === 307) {
        port = Number(new URL(response.headers.get("location") ?? "").port);
        continue;
      }
      if (response === null || response === undefined) {
        if (hops > 0) this.failures.push(`${body} was redirected to a node that does not respond`);
      } else if (response.status !== 503) this.failures.push(`${body}: ${response.status} ${response.body}`);
      this.#at += 1;
      return false;
    }
    this.failures.push(`${body} was redirected too many times`);
    return false;
  }
}

/** Repeatedly reads a whole multi-page stream from each node in turn, skipping nodes that refuse the connection. */
class WholeReader {
  /** Responses that failed or were truncated. */
  readonly failures: string[] = [];
  count = 0;
  #isStopped = false;
  readonly #running: Promise<void>;

  constructor(
    private readonly stream: string,
    private readonly sizeBytes: number,
    private readonly ports: readonly number[],
  ) {
    this.#running = this.#run();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#running;
  }

  async #run(): Promise<void> {
    for (let at = 0; !this.#isStopped; at++) {
      const response = await fetch(`http://127.0.0.1:${this.ports[at % this.ports.length]}${this.stream}?format=raw&bytes=0`).catch(
        () => null,
      );
      if (response === null || response.status === 503) {
        await response?.arrayBuffer();
        await Bun.sleep(20);
        continue;
      }
      const size = await response.arrayBuffer().then(({ byteLength }) => byteLength, String);
      if (response.status === 200 && size === this.sizeBytes) this.count += 1;
      else this.failures.push(`${response.url}: ${response.status}, ${size} of ${this.sizeBytes} bytes`);
    }
  }
}

async function startProducers(cluster: Cluster, ownerId: number): Promise<Producer[]> {
  const producers: Producer[] = [];
  for (let at = 0; at < PRODUCERS; at++) {
    await cluster.node(ownerId).create(`/p${at}`);
    producers.push(new Producer(`/p${at}`, cluster.ports(), at));
  }
  return producers;
}

/** Checks that every acknowledged record exists once and in order, no request failed, and every producer made progress. */
async function verify(cluster: Cluster, producers: readonly Producer[]): Promise<void> {
  await eventually(
    "every producer has made progress",
    async () => producers.every(({ acknowledged }) => acknowledged.length > 10),
    TEST_MS,
  );
  await Promise.all(producers.map((producer) => producer.stop()));
  expect(producers.flatMap(({ failures }) => failures)).toEqual([]);
  for (const { stream, acknowledged } of producers) {
    const response = await fetch(`http://127.0.0.1:${cluster.ports()[0]}${stream}?format=raw&bytes=4000000`);
    expect([stream, response.status, await response.text()]).toEqual([stream, 200, acknowledged.join("")]);
    expect(acknowledged.length).toBeGreaterThan(10);
  }
}

test(
  "draining a node moves its streams under appends, after which it can be stopped and removed",
  async () => {
    await using cluster = await Cluster.start();
    for (const nodeId of [2, 3]) await cluster.admin(1, "POST", `/admin/nodes/${nodeId}`, { slots: 0 });
    for (let at = 0; at < STREAMS; at += 100) {
      await Promise.all(
        Array.from({ length: 100 }, (_, step) =>
          fetch(`http://127.0.0.1:${cluster.ports()[0]}/s${at + step}`, { method: "PUT", headers: TEXT, body: `s${at + step}` }),
        ),
      );
    }
    const producers = await startProducers(cluster, 1);
    await cluster.until("all streams are on node 1", 1, (counts) => counts[1] === STREAMS + PRODUCERS);
    for (const nodeId of [2, 3]) await cluster.admin(2, "POST", `/admin/nodes/${nodeId}`, { slots: 1 });
    const startedMs = performance.now();
    await cluster.admin(2, "POST", "/admin/nodes/1", { slots: 0 });
    await cluster.until("all streams are on nodes 2 and 3", 2, (counts) => (counts[2] ?? 0) + (counts[3] ?? 0) === STREAMS + PRODUCERS);
    console.log(`drain of ${STREAMS + PRODUCERS} streams: ${Math.round(performance.now() - startedMs)} ms`);
    expect((await cluster.counts(2))[1]).toBe(0);
    const { moves } = (await cluster.admin(2, "GET", "/admin/cluster")).body as typeof ClusterResponse.static;
    const moved = moves.filter(({ fromNode }) => fromNode === 1).reduce((sum, { streamCount }) => sum + streamCount, 0);
    expect(moved).toBeGreaterThanOrEqual(STREAMS + PRODUCERS);
    for (const at of [0, STREAMS / 2 - 1, STREAMS - 1]) {
      expect(await (await fetch(`http://127.0.0.1:${cluster.ports()[0]}/s${at}?format=raw`)).text()).toBe(`s${at}`);
    }
    await verify(cluster, producers);
    expect((await cluster.admin(2, "DELETE", "/admin/nodes/1")).status).toBe(409);
    expect(await cluster.node(1).process.stop()).toBe(0);
    expect((await cluster.admin(2, "DELETE", "/admin/nodes/1")).status).toBe(200);
    expect(Object.keys(await cluster.counts(2))).toEqual(["2", "3"]);
  },
  TEST_MS,
);

test(
  "a rolling restart loses nothing, and fails no request of a client that follows redirects and retries after 503",
  async () => {
    await using cluster = await Cluster.start();
    const producers = await startProducers(cluster, 1);
    await cluster.node(1).create("/whole");
    for (let at = 0; at < WHOLE_MIB; at++) await cluster.node(1).append("/whole", "x".repeat(1 << 20));
    const readers = [0, 1].map(() => new WholeReader("/whole", WHOLE_MIB << 20, cluster.ports()));
    for (const nodeId of NODES) {
      await Bun.sleep(1000);
      expect(await cluster.node(nodeId).process.stop()).toBe(0);
      await cluster.startNode(nodeId);
    }
    await Bun.sleep(1000);
    for (const reader of readers) await reader.stop();
    expect(readers.flatMap(({ failures }) => failures)).toEqual([]);
    expect(readers.every(({ count }) => count > 0)).toBe(true);
    await verify(cluster, producers);
  },
  TEST_MS,
);
