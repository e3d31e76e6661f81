/** Kills several nodes at almost the same time, as when a rack loses power. */

import { Actor, type Stage } from "../clients/stage.ts";
import type { SimNode } from "../cluster/sim-node.ts";
import type { DeathKind } from "../world/process.ts";

/** All the crashes happen within this time. */
const SPREAD_MS_MAX = 3000;

export class JointCrasher extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly nodes: readonly SimNode[],
    private readonly powerLossChance: number,
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng } = this;
    const kind: DeathKind = prng.chance(this.powerLossChance) ? "power_loss" : "kill";
    const victims = this.nodes.filter((node) => node.process !== null && prng.chance(0.6));
    if (victims.length < 2) return;
    this.stage.world.trace.count("crash of several");
    for (const node of victims) {
      await this.sleep(prng.chance(0.5) ? 0 : prng.below(SPREAD_MS_MAX / this.nodes.length));
      node.crash(kind, "with others");
    }
  }
}
