/** Nodes on this machine. By default they share a SQLite database and a directory as their store, and each has its own local WAL. */
import { join } from "node:path";
import { makeTempDirectory, removeDirectory, ServerProcess } from "./server-process.ts";
import { ourServer } from "./subjects.ts";

export interface BenchNode {
  readonly server: ServerProcess;
  readonly pico: string;
  readonly durableStreams: string;
  readonly admin: string;
}

export interface ClusterOptions {
  readonly nodeCount: number;
  /** The number of those nodes that start at once. `addNode` starts the others. @default all */
  readonly initialCount?: number;
  /** Run the sources even if there is a compiled executable. */
  readonly fromSource: boolean;
  /** The root of another checkout to run instead of this one. */
  readonly checkout?: string;
  /** Run this instead of the checkout's program. */
  readonly executable?: string;
  /** The URI of a bucket for the data and the WALs of several nodes. They still share a SQLite database. */
  readonly storage?: string;
  /** Replaces a node's flags for the database, the store and the WAL. */
  readonly flagsOf?: (nodeId: number) => readonly string[];
  /** More flags for every node. */
  readonly flags?: readonly string[];
  /** Returns the command to run in place of a node's own. It must keep the process id. */
  readonly wrap?: (command: readonly string[]) => readonly string[];
}

export class LocalCluster {
  /** Node ids count from 1. */
  readonly nodes: BenchNode[] = [];
  readonly #directory = makeTempDirectory();
  readonly #options: ClusterOptions;

  private constructor(options: ClusterOptions) {
    this.#options = options;
  }

  /** A single node runs with its default settings. */
  static async start(options: ClusterOptions): Promise<LocalCluster> {
    const cluster = new LocalCluster(options);
    try {
      while (cluster.nodes.length < (options.initialCount ?? options.nodeCount)) await cluster.addNode();
      return cluster;
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
  }

  get first(): BenchNode {
    const [node] = this.nodes;
    if (node === undefined) throw new Error("no node is running");
    return node;
  }

  /** Starts the node with the next id. Only one call may run at a time. */
  async addNode(): Promise<void> {
    this.nodes.push(await this.#startNode(this.nodes.length + 1, this.#options));
  }

  /** Stops all nodes gracefully, and keeps their data. `addNode` then starts them again, on other ports. */
  async stopAll(): Promise<void> {
    await Promise.all(this.nodes.map(({ server }) => server.stop()));
    this.nodes.length = 0;
  }

  async #startNode(
    nodeId: number,
    { nodeCount, fromSource, executable, storage, flagsOf, flags: more = [], checkout = join(import.meta.dir, "../..") }: ClusterOptions,
  ): Promise<BenchNode> {
    const at = (path: string) => join(this.#directory, path);
    const localStores = ["--storage", `1@file://${at("objects")}`, "--wal", `2@file://${at(`wal-${nodeId}`)}`];
    const stores = ["--meta-url", `sqlite:${at("meta.db")}`, ...(storage === undefined ? localStores : ["--storage", storage])];
    const flags = nodeCount === 1 ? [] : ["--node-id", String(nodeId), ...(flagsOf?.(nodeId) ?? stores)];
    const prepared = await ourServer({ id: "pico", checkout, fromSource, executable, flags: [...flags, ...more] }).prepare(
      at(`data-${nodeId}`),
    );
    const { pico, durableStreams } = prepared.endpoints;
    if (pico === null) throw new Error("the server has no Pico listener");
    const command = this.#options.wrap?.(prepared.command) ?? prepared.command;
    const server = await ServerProcess.start({ ...prepared, command }, at(`log-${nodeId}`));
    return { server, pico, durableStreams, admin: new URL(prepared.probe.url).origin };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.nodes.map(({ server }) => server.kill()));
    removeDirectory(this.#directory);
  }
}

/** Throws unless the response is a success. */
export async function fetchJson<Body>(url: string, init: RequestInit = {}): Promise<Body> {
  const response = await fetch(url, init);
  if (!response.ok) throw new Error(`${url}: ${response.status} ${await response.text()}`);
  return (await response.json()) as Body;
}
