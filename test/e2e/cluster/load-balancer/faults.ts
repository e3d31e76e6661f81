/** What happens to the nodes behind the load balancer. Each fault ends when all nodes are in use and the loads have caught up. */
import { eventually } from "../../../support/eventually.ts";
import type { SeededRandom } from "../../../support/seeded-random.ts";
import { setSlots } from "../groups/coordinator.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";
import { type Fault, NodeFaults } from "../topics/node-faults.ts";
import type { LoadBalancer } from "./load-balancer.ts";
import type { Traffic } from "./traffic.ts";

const DRAIN_MS_MAX = 180_000;
const DRAIN_POLL_MS = 250;

export const FAULT_NAMES = ["restart", "freeze", "drain", "kill"] as const;
export type FaultName = (typeof FAULT_NAMES)[number];

export function isGraceful(fault: FaultName): boolean {
  return fault === "restart" || fault === "drain";
}

/** The time from a freeze or a death until a writer or a reader resumed. */
export interface Pause {
  readonly description: string;
  readonly beyondPollMs: number;
}

export class Faults {
  readonly pauses: Pause[] = [];
  readonly #nodeFaults: NodeFaults;

  constructor(
    private readonly cluster: PostgresCluster,
    private readonly balancer: LoadBalancer,
    private readonly traffic: Traffic,
    private readonly random: SeededRandom,
  ) {
    this.#nodeFaults = new NodeFaults(cluster, random);
  }

  /** A restart goes through all nodes in turn, and any other fault hits one that owns streams. */
  async inject(fault: FaultName): Promise<void> {
    const nodeIds = this.cluster.nodes.map((_, at) => at + 1);
    const streamCounts = await Promise.all(nodeIds.map((nodeId) => this.#streamCountOf(nodeId)));
    const ownerIds = nodeIds.filter((_, at) => streamCounts[at] !== 0);
    for (const nodeId of fault === "restart" ? nodeIds : [this.random.pick(ownerIds)]) {
      this.traffic.phase = { name: `the ${fault} of node ${nodeId}`, isGraceful: isGraceful(fault) };
      console.log(`${new Date().toISOString()} ${this.traffic.phase.name}, which owns ${await this.#streamCountOf(nodeId)} streams`);
      if (fault === "restart") await this.#nodeFaults.inject("graceful restart", nodeId);
      else if (fault === "drain") await this.#drain(nodeId);
      else await this.#lose(nodeId, fault === "freeze" ? "pause until fenced" : "kill -9 until fenced");
      await this.balancer.untilNodeIs(nodeId, "UP");
      await this.traffic.untilCaughtUp();
    }
  }

  /** The node stays in the load balancer while its streams leave. */
  async #drain(nodeId: number): Promise<void> {
    await setSlots(this.cluster, nodeId, 0);
    await eventually(`node ${nodeId} is drained`, async () => (await this.#streamCountOf(nodeId)) === 0, DRAIN_MS_MAX, DRAIN_POLL_MS);
    await this.#nodeFaults.inject("graceful restart", nodeId);
    await setSlots(this.cluster, nodeId, 1);
  }

  /** The node stays away until the loads have resumed, because its exit would end the requests that hang on it. */
  async #lose(nodeId: number, fault: Fault): Promise<void> {
    const lostAtMs = performance.now();
    await this.#nodeFaults.inject(fault, nodeId, async () => {
      // Until then, a load that has resumed could still run into the node.
      await this.balancer.untilNodeIs(nodeId, "DOWN");
      for (const { name, atMs, pollMs } of await this.traffic.measureResumptions()) {
        const pauseMs = atMs - lostAtMs;
        const description = `${name} resumed ${(pauseMs / 1000).toFixed(1)} s after ${this.traffic.phase.name}`;
        console.log(`  ${description}`);
        this.pauses.push({ description, beyondPollMs: pauseMs - pollMs });
      }
    });
  }

  async #streamCountOf(nodeId: number): Promise<number | undefined> {
    const { body } = await this.cluster.node(nodeId).admin("/admin/nodes");
    const nodes: readonly { nodeId: number; openingCount: number }[] = JSON.parse(body.toString()).nodes;
    return nodes.find((node) => node.nodeId === nodeId)?.openingCount;
  }
}
