/** Removes dead nodes from the cluster. Some of them restart anyway. */
import type { Operator } from "../clients/operator.ts";
import { Actor, type Stage } from "../clients/stage.ts";
import type { SimNode } from "../cluster/sim-node.ts";

export class Remover extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly operator: Operator,
    private readonly nodes: readonly SimNode[],
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng } = this;
    // Sometimes pick any node: removing a live one is rejected.
    const node = prng.chance(0.1) ? prng.pick(this.nodes) : this.nodes.find(({ process, hasRun }) => process === null && hasRun);
    if (node === undefined) return;
    const { nodeId } = node;
    await this.operator.request(`remove node ${nodeId}`, (admin) => admin.removeNode(nodeId));
  }
}
