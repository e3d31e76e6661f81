/** Cuts some hosts off from the others. All of them still reach the database and the store, so none is fenced for it. */
import type { PeerNetwork } from "../../backends/peer-network.ts";
import { Actor, type Stage } from "../../clients/stage.ts";

export class PeerPartitioner extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly network: PeerNetwork,
    private readonly nodeCount: number,
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng, network } = this;
    this.stage.world.trace.count("partition between nodes");
    for (let count = prng.between(1, 2); count > 0; count--) network.cutHosts.add(prng.between(1, this.nodeCount));
    await this.sleep(prng.magnitude(50, 30_000));
    network.cutHosts.clear();
  }
}
