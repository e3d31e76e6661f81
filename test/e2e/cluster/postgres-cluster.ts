/** Nodes 1 to N as real processes on one database and one bucket, each with a folder and ports of its own. */
import { copyFileSync, mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { NodeProcess } from "./node-process.ts";
import { TestNode } from "./test-node.ts";

export interface ClusterPlaces {
  /** URL of the database. */
  readonly metadata: string;
  /** URI of the bucket. */
  readonly storage: string;
  /** Variables of the nodes beside those of this process. */
  readonly environment?: Readonly<Record<string, string>>;
  /** @default 3 */
  readonly size?: number;
  /** Of each node beside these places. */
  readonly flagsOf?: (nodeId: number) => readonly string[];
}

export class PostgresCluster implements AsyncDisposable {
  private constructor(
    readonly nodes: readonly TestNode[],
    private readonly flagsOf: (nodeId: number) => readonly string[],
  ) {}

  static async start({ metadata, storage, environment, size = 3, flagsOf = () => [] }: ClusterPlaces): Promise<PostgresCluster> {
    const nodes = await Promise.all(Array.from({ length: size }, () => TestNode.create(undefined, environment)));
    const cluster = new PostgresCluster(nodes, (nodeId) => ["--meta-url", metadata, "--storage", storage, ...flagsOf(nodeId)]);
    try {
      for (const at of nodes.keys()) await cluster.spawn(at + 1).ready();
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

  /** A life of the node; returns at once. */
  spawn(nodeId: number): NodeProcess {
    return this.node(nodeId).spawn("--node-id", String(nodeId), ...this.flagsOf(nodeId));
  }

  /** Of the Pico listeners, beginning with this node's. */
  portsFrom(nodeId: number): number[] {
    const ports = this.nodes.map((node) => node.ports.pico);
    return [...ports.slice(nodeId - 1), ...ports.slice(0, nodeId - 1)];
  }

  /** Copies the logs to a folder that outlives the cluster; returns it. */
  keepLogs(): string {
    const folder = mkdtempSync(join(tmpdir(), "pico-logs-"));
    for (const [at, { logPath }] of this.nodes.entries()) copyFileSync(logPath, join(folder, `node-${at + 1}`));
    return folder;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.nodes) await node[Symbol.asyncDispose]();
  }
}
