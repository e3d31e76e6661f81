/** Strikes nodes while a registration is being recovered: whoever does it may die or freeze in the middle. */

import { Actor, type Stage } from "../clients/stage.ts";
import type { SimNode } from "../cluster/sim-node.ts";

const LOOK_MS = 200;
const STRIKE_MS_MAX = 15_000;

export class RecoveryStriker extends Actor {
  #struckAt = 0;

  constructor(
    stage: Stage,
    name: string,
    private readonly nodes: readonly SimNode[],
    private readonly chance: number,
    /** How many fences the log holds. */
    private readonly fenceCount: () => number,
  ) {
    super(stage, name, LOOK_MS);
  }

  protected async act(): Promise<void> {
    const fences = this.fenceCount();
    if (fences === this.#struckAt) return;
    this.#struckAt = fences;
    const { prng } = this;
    const { world } = this.stage;
    if (!prng.chance(this.chance)) return;
    // The lowest id recovers, but for those that are down.
    const node = this.nodes.find(({ process }) => process !== null && prng.chance(0.7));
    const process = node?.process ?? null;
    if (node === undefined || process === null) return;
    const isPause = prng.chance(0.3);
    const disarm = world.breakers.arm(process, Math.ceil(prng.magnitude(1, 200)), (where) => {
      if (node.process !== process) return;
      world.trace.count(isPause ? "pause behind a fence" : "crash behind a fence");
      if (isPause) process.pause();
      else node.crash("kill", `behind a fence, ${where}`);
    });
    await this.sleep(prng.magnitude(100, STRIKE_MS_MAX));
    disarm();
    if (isPause) process.resume();
  }
}
