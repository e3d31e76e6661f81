/** Reads from the nodes' logs how they noticed that a peer was gone. */
import { readFileSync } from "node:fs";
import { eventually } from "../../../support/eventually.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";

const FENCE_MS_MAX = 90_000;

export interface LoggedFence {
  /** How long the victim had sent no heartbeat. */
  readonly stillMs: number;
  /** Whether the victim seemed to have exited. */
  readonly hasExited: boolean;
}

/** Resolves with the logged fences, once there is one. */
export async function awaitFences(cluster: PostgresCluster): Promise<readonly LoggedFence[]> {
  const read = (): LoggedFence[] =>
    cluster.nodes
      .flatMap(({ logPath }) => readFileSync(logPath, "utf8").split("\n"))
      .filter((line) => line.includes("fenced a silent node") && line.endsWith("}"))
      .map((line) => JSON.parse(line));
  await eventually("a fence is logged", async () => read().length > 0, FENCE_MS_MAX);
  return read();
}

/** Resolves once every node has a heartbeat of every other, which an early fence needs. */
export async function awaitAcquaintance(cluster: PostgresCluster): Promise<void> {
  for (const node of cluster.nodes) {
    await eventually("the nodes have each other's heartbeats", async () => {
      const { nodes }: { nodes: { local: boolean; heartbeatAgeMs: number | null }[] } = JSON.parse(
        String((await node.admin("/admin/nodes")).body),
      );
      return nodes.filter(({ local, heartbeatAgeMs }) => local || heartbeatAgeMs !== null).length === cluster.nodes.length;
    });
  }
}
