/** Cuts some hosts off from the database, the store, or both. */

import type { SimService } from "../backends/service-link.ts";
import { Actor, type Stage } from "../clients/stage.ts";
import type { SimNode } from "../cluster/sim-node.ts";

/** The database is cut off more often, because it determines which nodes are alive. */
const CHOICES = ["database", "database", "store", "both"] as const;

export class Partitioner extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly nodes: readonly SimNode[],
    private readonly store: SimService,
    private readonly database: SimService,
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng, store, database } = this;
    const choice = prng.pick(CHOICES);
    const services = choice === "both" ? [store, database] : choice === "store" ? [store] : [database];
    const left = prng.pick(this.nodes);
    const isSingle = prng.chance(0.6);
    const cut = isSingle ? [prng.pick(this.nodes)] : this.nodes.filter((node) => node !== left && prng.chance(0.6));
    this.stage.world.trace.count(`partition of ${isSingle ? "one" : "some"} from ${choice}`);
    for (const service of services) for (const { nodeId } of cut) service.cutHosts.add(nodeId);
    await this.sleep(prng.magnitude(50, 60_000));
    for (const service of services) for (const { nodeId } of cut) service.cutHosts.delete(nodeId);
  }
}
