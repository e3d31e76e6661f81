/** Another program on the node's volume. It takes all or most of the free space for a while, and sometimes that of the reserve too. */
import type { SimVolume } from "../backends/sim-volume.ts";
import { Actor, type Stage } from "../clients/stage.ts";

const THINK_MS = 8000;

export class SpaceTaker extends Actor {
  constructor(
    stage: Stage,
    private readonly volume: SimVolume,
  ) {
    super(stage, "space taker", THINK_MS);
  }

  protected async act(): Promise<void> {
    const { prng, volume } = this;
    if (prng.chance(0.3)) volume.reserveBytes = 0;
    volume.takeAllBut(prng.chance(0.5) ? 0 : prng.below(volume.sizeBytes / 8));
    await this.sleep(prng.magnitude(500, 30_000));
    volume.takenBytes = 0;
  }
}
