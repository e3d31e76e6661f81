/** Adds nodes to the cluster, one after another. */

import { Actor, type Stage } from "../clients/stage.ts";
import type { SimNode } from "../cluster/sim-node.ts";

export class Joiner extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly nodes: readonly SimNode[],
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const node = this.nodes.find(({ hasRun }) => !hasRun);
    if (node === undefined) return;
    this.stage.world.trace.count("node joins");
    node.run();
  }
}
