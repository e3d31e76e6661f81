/** Runs nodes 1 to N as real processes on one database and one bucket, each with its own directory and ports. */
import { copyFileSync, mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { ClusterResponse } from "../../../src/node/admin/schemas/cluster.ts";
import type { NodeProcess, Program } from "./node-process.ts";
import { TestNode } from "./test-node.ts";

export type Failover = (typeof ClusterResponse.static)["failovers"][number];

export interface ClusterOptions {
  /** URL of the database, or a function that returns each node's own. */
  readonly metadata: string | ((nodeId: number) => string);
  /** URI of the bucket. */
  readonly storage: string;
  /** Variables added to the nodes' environment. */
  readonly environment?: Readonly<Record<string, string>>;
  /** What the nodes run at first, or a function that returns each node's own. @default the executable under test */
  readonly program?: Program | ((nodeId: number) => Program);
  /** @default 3 */
  readonly size?: number;
  /** A node that starts before the others. An older one must, or the newer ones raise the log beyond what it can read. @default 1 */
  readonly firstNodeId?: number;
  /** Returns additional flags for a node. */
  readonly flagsOf?: (nodeId: number) => readonly string[];
}

export class PostgresCluster implements AsyncDisposable {
  readonly #nodes: TestNode[];

  private constructor(
    nodes: TestNode[],
    private readonly flagsOf: (nodeId: number) => readonly string[],
    private readonly environment: ClusterOptions["environment"],
  ) {
    this.#nodes = nodes;
  }

  get nodes(): readonly TestNode[] {
    return this.#nodes;
  }

  static async start(options: ClusterOptions): Promise<PostgresCluster> {
    const { metadata, storage, environment, program, size = 3, firstNodeId = 1, flagsOf = () => [] } = options;
    const nodes = await Promise.all(Array.from({ length: size }, () => TestNode.create(undefined, environment)));
    for (const [at, node] of nodes.entries()) node.program = typeof program === "function" ? program(at + 1) : (program ?? node.program);
    const urlOf = typeof metadata === "string" ? () => metadata : metadata;
    const allFlagsOf = (nodeId: number): string[] => ["--meta-url", urlOf(nodeId), "--storage", storage, ...flagsOf(nodeId)];
    const cluster = new PostgresCluster(nodes, allFlagsOf, environment);
    try {
      const nodeIds = new Set([firstNodeId, ...nodes.map((_, at) => at + 1)]);
      for (const nodeId of nodeIds) await cluster.spawn(nodeId).ready();
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  node(nodeId: number): TestNode {
    const node = this.nodes[nodeId - 1];
    if (node === undefined) throw new Error(`there is no node ${nodeId}`);
    return node;
  }

  /** Starts a new process for the node, without waiting until it is ready. */
  spawn(nodeId: number): NodeProcess {
    return this.node(nodeId).spawn("--node-id", String(nodeId), ...this.flagsOf(nodeId));
  }

  /** Starts a node with the next id and new ports, and returns its id once it is ready. It runs what the last node runs. */
  async addNode(limitMs?: number): Promise<number> {
    const node = await TestNode.create(undefined, this.environment);
    node.program = this.node(this.#nodes.length).program;
    const nodeId = this.#nodes.push(node);
    await this.spawn(nodeId).ready(limitMs);
    return nodeId;
  }

  /** Returns the ports of the Pico listeners, starting with this node's. */
  portsFrom(nodeId: number): number[] {
    const ports = this.nodes.map((node) => node.ports.pico);
    return [...ports.slice(nodeId - 1), ...ports.slice(0, nodeId - 1)];
  }

  /** Returns the recent failovers that this node has seen since it started, newest first. */
  async failoversSeenBy(nodeId: number): Promise<readonly Failover[]> {
    const { body } = await this.node(nodeId).admin("/admin/cluster");
    return JSON.parse(body.toString()).failovers;
  }

  /** Copies the logs to a directory that outlives the cluster, and returns its path. */
  keepLogs(): string {
    const directory = mkdtempSync(join(tmpdir(), "pico-logs-"));
    for (const [at, { logPath }] of this.nodes.entries()) copyFileSync(logPath, join(directory, `node-${at + 1}`));
    return directory;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.nodes) await node[Symbol.asyncDispose]();
  }
}
