/** Stops nodes gracefully; the supervisor starts them again. */

import { Actor, type Stage } from "../clients/stage.ts";
import type { SimNode } from "../cluster/sim-node.ts";

export class Stopper extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly nodes: readonly SimNode[],
  ) {
    super(stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    await Promise.race([this.prng.pick(this.nodes).stop(), this.sleep(60_000)]);
  }
}
