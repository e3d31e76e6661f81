/** Crashes nodes, usually in the middle of an operation, at a randomly chosen breakpoint. */

import { Actor, type Stage } from "../clients/stage.ts";
import type { SimNode } from "../cluster/sim-node.ts";

export class Crasher extends Actor {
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
    const { world } = this.stage;
    const node = this.prng.pick(this.nodes);
    const process = node.process;
    if (process === null) return;
    const kind = this.prng.chance(this.powerLossChance) ? "power_loss" : "kill";
    const crash = (where: string): void => {
      if (node.process === process) node.crash(kind, where);
    };
    const disarm = world.breakpoints.arm(process, Math.ceil(this.prng.magnitude(1, 300)), crash);
    // An idle node reaches no breakpoint, so crash it after a delay. A paused node is left to resume, which is the harder case.
    await this.sleep(this.prng.magnitude(100, 8000));
    disarm();
    if (!process.isDead && !process.isPaused) crash("rest");
    // Recovery must survive repeated crashes before the node becomes ready.
    if (this.prng.chance(0.3)) await this.#crashAgain(node);
  }

  async #crashAgain(node: SimNode): Promise<void> {
    const { world } = this.stage;
    for (let times = this.prng.between(1, 3); times > 0; times--) {
      for (let polls = 0; node.process === null && polls < 100; polls++) await this.sleep(50);
      const process = node.process;
      if (process === null) return;
      const disarm = world.breakpoints.arm(process, Math.ceil(this.prng.magnitude(1, 100)), (where) => {
        if (node.process === process) node.crash(this.prng.chance(this.powerLossChance) ? "power_loss" : "kill", `recovery, ${where}`);
      });
      await this.sleep(this.prng.magnitude(100, 3000));
      disarm();
    }
  }
}
