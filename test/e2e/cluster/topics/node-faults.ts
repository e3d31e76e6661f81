/** The faults of the topic chaos run. Each ends when its node is ready again. */

import { eventually } from "../../../support/eventually.ts";
import type { SeededRandom } from "../../../support/seeded-random.ts";
import { HttpConnection } from "../http-connection.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";

const WAIT_MS_MAX = 90_000;
/** Shorter than the failover timeout. */
const STALL_MS_MAX = 2500;

export const FAULTS = ["kill -9", "pause until fenced", "graceful restart", "brief pause", "kill -9 until fenced"] as const;
export type Fault = (typeof FAULTS)[number];

export class NodeFaults {
  readonly counts = new Map<string, number>();

  constructor(
    private readonly cluster: PostgresCluster,
    private readonly random: SeededRandom,
  ) {}

  /** In a fault that lasts until the node is fenced, the node then stays frozen or dead until `afterFailover` resolves. */
  async inject(fault: Fault, nodeId: number, afterFailover?: () => Promise<void>): Promise<void> {
    const { process } = this.cluster.node(nodeId);
    this.#count(fault);
    if (fault === "brief pause") {
      process.signal("SIGSTOP");
      await Bun.sleep(this.random.below(STALL_MS_MAX));
      return process.signal("SIGCONT");
    }
    if (fault === "graceful restart") {
      if ((await process.stop()) !== 0) await this.#requireFenced(nodeId);
    } else if (fault === "pause until fenced") {
      process.signal("SIGSTOP");
      await this.#untilRecovered(nodeId);
      await afterFailover?.();
      process.signal("SIGCONT");
      await eventually(`node ${nodeId} exits after it was fenced`, async () => process.hasExited, WAIT_MS_MAX);
      await this.#requireFenced(nodeId);
    } else {
      await process.kill();
      if (fault === "kill -9 until fenced") {
        await this.#untilRecovered(nodeId);
        await afterFailover?.();
      }
    }
    await this.cluster.spawn(nodeId).ready(WAIT_MS_MAX);
  }

  /** On a slow machine any node can miss its heartbeats. Throws if a node has exited for another reason. */
  async restartFenced(): Promise<void> {
    for (const [at, { process }] of this.cluster.nodes.entries()) {
      if (!process.hasExited) continue;
      await this.#requireFenced(at + 1);
      this.#count("unplanned fence");
      await this.cluster.spawn(at + 1).ready(WAIT_MS_MAX);
    }
  }

  #count(name: string): void {
    this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
  }

  async #requireFenced(nodeId: number): Promise<void> {
    const { process } = this.cluster.node(nodeId);
    const { exitCode, signal } = await process.exited;
    const log = process.logTail();
    if (!/^pico: .*fenced/m.test(log)) throw new Error(`node ${nodeId} exited unexpectedly (${signal ?? exitCode}): ${log}`);
  }

  /** Waits until the other nodes have taken over from this one. */
  async #untilRecovered(nodeId: number): Promise<void> {
    const others = this.cluster.nodes.filter((_, at) => at + 1 !== nodeId);
    const isEnded = async () => {
      const connection = new HttpConnection(this.random.pick(others).ports.admin);
      const response = await connection.request({ method: "GET", path: "/admin/nodes" });
      connection.close();
      const nodes: { nodeId: number; state: string }[] = response?.status === 200 ? JSON.parse(response.body.toString()).nodes : [];
      return nodes.some((node) => node.nodeId === nodeId && node.state === "ended");
    };
    await eventually(`node ${nodeId} is recovered by the others`, isEnded, WAIT_MS_MAX);
  }
}
