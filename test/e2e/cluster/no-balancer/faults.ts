/** What happens to one node. It stays away until the loads have caught up, so they can do that only at other nodes. */
import type { Traffic } from "../load-balancer/traffic.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";
import type { Nodes } from "./nodes.ts";

export interface Stage {
  readonly cluster: PostgresCluster;
  readonly nodes: Nodes;
  readonly traffic: Traffic;
}

export interface Fault {
  readonly isGraceful: boolean;
  /** Resolves once the node is gone, and the others have its streams. */
  begin(stage: Stage, nodeId: number): Promise<void>;
  /** Brings the cluster back to its size. */
  end(stage: Stage, nodeId: number): Promise<void>;
}

async function kill({ cluster, nodes }: Stage, nodeId: number): Promise<void> {
  await cluster.node(nodeId).process.kill();
  await nodes.untilRecovered(nodeId);
}

export const FAULTS: Readonly<Record<string, Fault>> = {
  kill: {
    isGraceful: false,
    begin: kill,
    end: ({ nodes }, nodeId) => nodes.restart(nodeId),
  },
  freeze: {
    isGraceful: false,
    async begin({ cluster, nodes }, nodeId) {
      cluster.node(nodeId).process.signal("SIGSTOP");
      await nodes.untilRecovered(nodeId);
    },
    // The node wakes up with the requests that the clients have given up, and must apply none of them.
    async end({ cluster, nodes }, nodeId) {
      await cluster.node(nodeId).process.stop("SIGCONT");
      await nodes.restart(nodeId);
    },
  },
  drain: {
    isGraceful: true,
    async begin({ cluster, nodes }, nodeId) {
      await nodes.setSlots(nodeId, 0);
      await nodes.untilDrained(nodeId);
      const { process } = cluster.node(nodeId);
      const status = await process.stop();
      if (status !== 0) throw new Error(`node ${nodeId} exited with ${status}: ${process.logTail()}`);
    },
    async end({ nodes }, nodeId) {
      await nodes.restart(nodeId);
      await nodes.setSlots(nodeId, 1);
    },
  },
  replace: {
    isGraceful: false,
    begin: kill,
    async end({ nodes }, nodeId) {
      await nodes.remove(nodeId);
      await nodes.add();
    },
  },
};
