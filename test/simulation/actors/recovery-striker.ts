/** Crashes or pauses a node shortly after a fence, to interrupt the recovery that it may be running. */

import { Actor, type Stage } from "../clients/stage.ts";
import type { SimNode } from "../cluster/sim-node.ts";

const POLL_MS = 200;
const STRIKE_MS_MAX = 15_000;

export class RecoveryStriker extends Actor {
  #struckAt = 0;

  constructor(
    stage: Stage,
    name: string,
    private readonly nodes: readonly SimNode[],
    private readonly chance: number,
    /** Returns the number of fence commands in the log. */
    private readonly fenceCount: () => number,
  ) {
    super(stage, name, POLL_MS);
  }

  protected async act(): Promise<void> {
    const fences = this.fenceCount();
    if (fences === this.#struckAt) return;
    this.#struckAt = fences;
    const { prng } = this;
    const { world } = this.stage;
    if (!prng.chance(this.chance)) return;
    // Prefer low node ids, because the running node with the lowest id does the recovery.
    const node = this.nodes.find(({ process }) => process !== null && prng.chance(0.7));
    const process = node?.process ?? null;
    if (node === undefined || process === null) return;
    const isPause = prng.chance(0.3);
    const disarm = world.breakpoints.arm(process, Math.ceil(prng.magnitude(1, 200)), (where) => {
      if (node.process !== process) return;
      world.trace.count(isPause ? "pause after a fence" : "crash after a fence");
      if (isPause) process.pause();
      else node.crash("kill", `after a fence, ${where}`);
    });
    await this.sleep(prng.magnitude(100, STRIKE_MS_MAX));
    disarm();
    if (isPause) process.resume();
  }
}
