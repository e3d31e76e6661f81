/** Requests transfers of one or several streams. Some name a stream that does not exist, or a node that accepts no streams. */
import type { ClusterWatch } from "../checkers/cluster-watch.ts";
import type { Operator } from "../clients/operator.ts";
import { Actor, type Stage } from "../clients/stage.ts";

export class Mover extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly operator: Operator,
    private readonly nodeCount: number,
    private readonly watch: ClusterWatch,
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng } = this;
    const toNodeId = prng.between(1, this.nodeCount);
    const names = Array.from({ length: prng.chance(0.7) ? 1 : prng.between(2, 5) }, () => this.pickPlan().name);
    await Promise.all(
      names.map((name) => {
        this.watch.noteTransferRequest(name, toNodeId);
        return this.operator.request(`move ${name} to node ${toNodeId}`, (admin) => admin.transfer(name, toNodeId));
      }),
    );
  }
}
